//go:build linux

package main

import (
	"bufio"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/leatlog/leat/internal/app/plan"
	"github.com/leatlog/leat/internal/kafka/client"
)

// outputs lists the topics that the app writes.
var outputs = []string{"joined", "totals", "minutes", "dead"}

// order is a record of the input.
type order struct {
	partition client.Partition
	offset    int64
	timestamp int64
	customer  string
	value     string
}

// results contains the number of records in "joined" and "dead" with each value, and the latest value of each key in "totals" and
// "minutes". A key of the map begins with the topic.
type results map[string]int64

func minuteKey(customer string, start int64) string {
	return fmt.Sprintf("minutes: %s at %s", customer, time.UnixMilli(start).UTC().Format(time.TimeOnly))
}

// batch computes the expected results with a plain loop. It skips lost offsets.
func batch(input []order, losses []lost) results {
	want := results{}
	for _, o := range input {
		if slices.ContainsFunc(losses, func(l lost) bool { return l.Partition == o.partition && l.First <= o.offset && o.offset <= l.Last }) {
			continue
		}
		_, amount, err := parse(o.value)
		if err != nil || o.timestamp == farFuture {
			want["dead: "+o.value]++
			continue
		}
		want["joined: "+o.value+" "+region(o.customer)]++
		want["totals: "+o.customer] += amount
		want[minuteKey(o.customer, o.timestamp-o.timestamp%minute.Milliseconds())] += amount
	}
	return want
}

// see adds a record of an output.
func (r results) see(topic string, record *plan.Record) {
	switch topic {
	case "joined", "dead":
		r[topic+": "+string(record.Value)]++
	case "totals":
		r["totals: "+string(record.Key)] = int64(binary.BigEndian.Uint64(record.Value))
	case "minutes":
		end := len(record.Key) - 8
		r[minuteKey(string(record.Key[:end]), int64(binary.BigEndian.Uint64(record.Key[end:])))] = int64(binary.BigEndian.Uint64(record.Value))
	}
}

// differences lists the first unexpected results.
func (r results) differences(want results) []string {
	const most = 40
	all := maps.Clone(want)
	maps.Copy(all, r)
	var lines []string
	for _, key := range slices.Sorted(maps.Keys(all)) {
		if r[key] != want[key] {
			lines = append(lines, fmt.Sprintf("%q is %d instead of %d", key, r[key], want[key]))
		}
	}
	if more := len(lines) - most; more > 0 {
		lines = append(lines[:most], fmt.Sprintf("%d more differ", more))
	}
	return lines
}

// input reads all records of topics.
func (w *world) input(ctx context.Context, topics ...string) ([]order, error) {
	partitions, err := w.partitions(ctx, topics...)
	if err != nil {
		return nil, err
	}
	var all []order
	for _, p := range partitions {
		if _, err := w.client.ReadToEnd(ctx, p, 0, func(r *plan.Record) error {
			all = append(all, order{p, r.Offset, r.Timestamp, string(r.Key), string(r.Value)})
			return nil
		}); err != nil {
			return nil, err
		}
	}
	return all, nil
}

// losses reads the offsets that the app reported as lost.
func (w *world) losses() ([]lost, error) {
	f, err := os.Open(filepath.Join(w.dir, "lost"))
	if errors.Is(err, os.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	defer f.Close()
	var all []lost
	for lines := bufio.NewScanner(f); lines.Scan(); {
		var l lost
		if err := json.Unmarshal(lines.Bytes(), &l); err != nil {
			return nil, err
		}
		if !slices.Contains(all, l) {
			all = append(all, l)
		}
	}
	return all, nil
}

// compare stops the load, waits until the app has processed it, and compares the results.
func (w *world) compare(ctx context.Context, patience time.Duration) error {
	w.stopLoad()
	w.load.Wait()
	if w.failed != nil {
		return w.failed
	}
	input, err := w.input(ctx, "orders", "returns")
	if err != nil {
		return err
	}
	input = append(input, w.returned...)
	w.say("the faults are over; the app must process %d records", len(input))
	got, next, seen := results{}, map[client.Partition]int64{}, time.Now()
	for {
		losses, err := w.losses()
		if err != nil {
			return err
		}
		want := batch(input, losses)
		moved, err := w.follow(ctx, got, next)
		if err != nil {
			return err
		}
		if moved {
			seen = time.Now()
		}
		wrong := got.differences(want)
		if len(wrong) == 0 {
			w.say("PASSED: %d records gave %d results, %d ranges of offsets were reported as lost", len(input), len(want), len(losses))
			return nil
		}
		for _, p := range w.processes {
			err = errors.Join(err, p.check())
		}
		if err != nil || time.Since(seen) > patience {
			w.say("FAILED: the output does not match the input\n  %s", strings.Join(wrong, "\n  "))
			return errors.Join(errors.New("the output is wrong"), err)
		}
		if err := w.wait(ctx, 500*time.Millisecond); err != nil {
			return err
		}
	}
}

// follow reads new records of the outputs.
func (w *world) follow(ctx context.Context, got results, next map[client.Partition]int64) (moved bool, err error) {
	partitions, err := w.partitions(ctx, outputs...)
	if err != nil {
		return false, err
	}
	ends, err := w.client.ListOffsets(ctx, partitions, client.LatestOffset, true)
	for p, end := range ends {
		if end <= next[p] || err != nil {
			continue
		}
		err = w.client.ReadRange(ctx, p, next[p], end, true, func(r *plan.Record) error {
			got.see(p.Topic, r)
			return nil
		})
		next[p], moved = end, true
	}
	return moved, err
}
