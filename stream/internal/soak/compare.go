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
	"github.com/leatlog/leat/stream/admin"
)

// outputs lists the topics that the app writes.
var outputs = []string{"joined", "labeled", "copies", "totals", "minutes", "dead"}

// order is a record of the input.
type order struct {
	partition client.Partition
	offset    int64
	timestamp int64
	customer  string
	value     string
}

// results contains the latest value of each key in "totals" and "minutes". For the other outputs and the sink "stored", it contains
// the number of records with each value. A key of the map begins with the output.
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
		if o.partition.Topic == "visits" {
			want["copies: "+o.value]++
			continue
		}
		_, amount, err := parse(o.value)
		if err != nil || o.timestamp == farFuture {
			want["dead: "+o.value]++
			continue
		}
		for _, output := range []string{"joined", "labeled", "stored"} {
			want[output+": "+o.value+" "+region(o.customer)]++
		}
		want["totals: "+o.customer] += amount
		want[minuteKey(o.customer, o.timestamp-o.timestamp%minute.Milliseconds())] += amount
	}
	return want
}

// see adds a record of an output.
func (r results) see(topic string, record *plan.Record) {
	switch topic {
	default:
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
	partitions, err := w.client.Partitions(ctx, topics...)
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
func (w *world) compare(ctx context.Context) error {
	w.stopLoad()
	w.load.Wait()
	if w.failed != nil {
		return w.failed
	}
	w.say("the faults are over")
	want, err := w.awaitResults(ctx)
	if err != nil {
		return err
	}
	losses, err := w.losses()
	if err != nil {
		return err
	}
	w.say("PASSED: %d records gave %d results, %d dead letters were redriven, %d ranges of offsets were reported as lost", w.written, len(want), w.redriven, len(losses))
	return nil
}

// awaitResults redrives all refused orders, and waits until the output is that of the input. The load must stand still.
func (w *world) awaitResults(ctx context.Context) (results, error) {
	input, err := w.input(ctx, "orders", "returns", "visits")
	if err := errors.Join(err, picky(w.dir).end()); err != nil {
		return nil, err
	}
	input = slices.DeleteFunc(append(input, w.returned...), func(o order) bool { return o.partition.Topic == "visits" && o.timestamp < w.resetTo })
	for seen := time.Now(); ; {
		if _, err := w.redrive(ctx, admin.RedriveOptions{}); err != nil { // more letters can be committed at any time
			return nil, err
		}
		losses, err := w.losses()
		if err != nil {
			return nil, err
		}
		want := batch(input, losses)
		moved, err := w.follow(ctx)
		if err != nil {
			return nil, err
		}
		if moved {
			seen = time.Now()
		}
		wrong := w.got.differences(want)
		if len(wrong) == 0 {
			return want, nil
		}
		for _, p := range w.processes {
			err = errors.Join(err, p.check())
		}
		if err != nil || time.Since(seen) > w.patience {
			w.say("FAILED: the output does not match the input\n  %s", strings.Join(wrong, "\n  "))
			return nil, errors.Join(errors.New("the output is wrong"), err)
		}
		if err := w.wait(ctx, 500*time.Millisecond); err != nil {
			return nil, err
		}
	}
}

// follow reads new records of the outputs and of the sink.
func (w *world) follow(ctx context.Context) (moved bool, err error) {
	for _, r := range w.target.Records()[w.stored:] {
		w.got["stored: "+r.Value]++
		w.stored, moved = w.stored+1, true
	}
	partitions, err := w.client.Partitions(ctx, outputs...)
	if err != nil {
		return false, err
	}
	ends, err := w.client.ListOffsets(ctx, partitions, client.LatestOffset, true)
	for p, end := range ends {
		if end <= w.next[p] || err != nil {
			continue
		}
		err = w.client.ReadRange(ctx, p, w.next[p], end, true, func(r *plan.Record) error {
			w.got.see(p.Topic, r)
			return nil
		})
		w.next[p], moved = end, true
	}
	return moved, err
}
