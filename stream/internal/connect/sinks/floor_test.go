package sinks

import (
	"strings"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/engine/checkpoint"
	"github.com/leatlog/leat/stream/internal/engine/progress"
)

func TestRoundWaitsOnlyForWhatCameBefore(t *testing.T) {
	v := &view{Snapshot: progress.NewSnapshot(0), writers: map[client.Partition]standing{}}
	v.Topics = map[string][]progress.Partition{"samples": {{End: 10}}, "results": {{}, {}}}
	samples := &v.Topics["samples"][0]
	results := &v.Topics["results"][0] // the second partition stays empty
	at := func(position, eventTime int64) standing {
		return standing{position, checkpoint.SinkOrder{Time: eventTime}}
	}
	own := at(0, 900)
	now := time.Unix(0, 0)
	r := &round{covered: 5, notBefore: now.Add(time.Second), stages: [][]string{{"samples"}, {"results"}}}
	want := func(floor int64, done bool, waitsFor string) {
		t.Helper()
		if got, ended := r.observe(v, own, now); got != floor || ended != done || !strings.Contains(r.waitsFor, waitsFor) {
			t.Fatalf("the floor is %d, done is %v, and the round waits for %s", got, ended, r.waitsFor)
		}
	}
	want(0, false, "may still be computed")
	now = r.notBefore
	want(0, false, "unprocessed records in samples")

	// The task has read the noted input, but is still closing windows. Newer input doesn't count.
	*samples = progress.Partition{Processed: 10, End: 20, Calling: 1}
	want(0, false, "unprocessed records in samples")
	samples.Calling = 0
	results.End = 8
	want(0, false, "older records in results")
	v.writers[client.Partition{Topic: "results"}] = at(3, 100)
	want(100, false, "older records in results")

	// A lagging sender keeps adding old records.
	results.End = 30
	v.writers[client.Partition{Topic: "results"}] = at(8, 200)
	want(900, false, "")

	// This record arrived after the round began.
	own = at(5, 5000)
	want(900, true, "")
}

func TestRoundWaitsForResultsThatTheWatermarkMakesDue(t *testing.T) {
	v := &view{Snapshot: progress.NewSnapshot(0)}
	v.Topics = map[string][]progress.Partition{"samples": {{}}, "cells": {{}}, "results": {{}}}
	v.Topics["samples"][0].Checkpoint.Task = checkpoint.Task{Commits: 1, Promises: checkpoint.Promises{}.With("cells", plan.Watermark{Time: 50})}
	merger := &checkpoint.Writers{Due: 50}
	v.Topics["cells"][0].Checkpoint.Input.Writers = merger
	r := &round{stages: [][]string{{"samples"}, {"cells"}, {"results"}}}
	if r.passUpstream(v) {
		t.Fatal("the round has passed a task that hasn't applied its watermark")
	}
	merger.Due = 51
	if !r.passUpstream(v) {
		t.Fatalf("the round waits for %s", r.waitsFor)
	}
}

func TestRepeatedBatchSpansFetches(t *testing.T) {
	r := repeat{until: 3}
	buffer := []byte("a")
	r.take([]plan.Record{{Offset: 1, Value: buffer}})
	buffer[0] = 'b'
	rest := r.take([]plan.Record{{Offset: 2, Value: buffer}, {Offset: 3}})
	if len(rest) != 1 || len(r.records) != 2 || string(r.records[0].Value) != "a" {
		t.Errorf("the batch is %v, and the rest is %v", r.records, rest)
	}
}
