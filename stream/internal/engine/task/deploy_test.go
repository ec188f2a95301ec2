package task_test

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream/internal/lifecycle/deploy"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

func init() { slow.CollectLessOften() }

// deploy replaces all tasks by those of another program, which continue at the last commits.
func (w *world) deploy(top *topology.Topology) {
	next := newWorld(w.t, top, w.Rand)
	commits := deploy.Commits{}
	for p, o := range w.committed {
		commits.Add(p.topic, p.n, o.Offset, o.Checkpoint)
	}
	next.manifest = deploy.NewChange(w.manifest, next.manifest).Succeed(commits).Manifest()
	w.manifest = next.manifest
	w.deployment = deploy.Deployment(next.manifest)
	w.plan = next.plan
	w.layout = next.layout
	w.trackers = next.trackers
	w.progress = next.progress
	w.tasks = next.tasks
	for _, p := range w.tasks {
		w.start(p)
	}
}

// Deploys add and remove the only ordered operator downstream of a repartition. Its readers always lag, so each
// program reads records that the other one wrote. The existing output must keep each key's order, and a lookup must
// find the rows of a table that is older than their partitions. A downstream app that sorts an added output must
// preserve the order too.
func TestDeploysThatBeginAndEndSorting(t *testing.T) {
	slow.Extra(t)
	const (
		once = iota
		twice
		twiceWithCalls
	)
	program := func(looksUp bool, repartitions uint64) *topology.Topology {
		top := topology.New()
		events := top.From(topic("events"))
		if repartitions != once {
			events = events.SelectKey(func(v string) string { return "first " + keyOf(v) }).Repartition("first")
		}
		if repartitions == twiceWithCalls {
			events = events.MapValuesAsync("calls", func(_ context.Context, r *topology.Record[string, string]) (string, error) { return r.Value, nil })
		}
		events = events.SelectKey(keyOf).Repartition("events")
		events.To(withoutTimeHeader("out"))
		if looksUp {
			rows := top.From(topic("rows")).ToTable("table")
			events.LeftJoinTable(rows, func(event, row string, _ bool) string { return pair(event, row) }).To(topic("joined"))
			events.To(topic("handed-over"))
		}
		return top
	}
	const keys = 2 * partitions
	for seed := range slow.Rounds[uint64](18, 120) {
		w := newWorld(t, program(false, seed%3), rand.New(rand.NewPCG(seed, 2)))
		for n := range keys {
			key := fmt.Append(nil, n)
			w.write(partition{"rows", client.PartitionOf(key, partitions)}, plan.Record{Key: key, Value: []byte("row"), Timestamp: 500})
		}
		var sent []string
		send := func(key int, at int64) {
			sent = append(sent, fmt.Sprintf("%d/%04d", key, len(sent)))
			w.send(event{Topic: "events", Partition: int32(key % partitions), Value: sent[len(sent)-1], At: at})
		}
		for key := range keys {
			send(key, 1000)
		}
		w.settle(time.Second)
		for version := range 4 + int(seed%2) {
			w.deploy(program(version%2 == 1, seed%3))
			for range 60 {
				send(w.IntN(keys), 1000+int64(10*len(sent))-w.Int64N(1000))
			}
			for range w.IntN(400) {
				w.step()
			}
		}
		w.settle(time.Minute)
		w.expect(sent)
		w.expectKeyOrder(fmt.Sprint("seed ", seed), "out", nil)
		w.expectKeyOrder(fmt.Sprint("seed ", seed), "handed-over", sortedByHandover)
		if missed := slices.DeleteFunc(w.values("joined"), func(v string) bool { return strings.HasSuffix(v, "+row") }); len(missed) > 0 {
			t.Fatalf("seed %d: these have found no row: %q", seed, missed)
		}
	}
}

// A table that takes its records as they arrive gives its updates later turns than these had. Those that a deploy finds unread must still come
// before the next ones of their keys, whose records have the same time or an earlier one.
func TestUnreadUpdatesStayInFrontWhenSortingBegins(t *testing.T) {
	slow.Extra(t)
	program := func(sorts bool) *topology.Topology {
		top := topology.New()
		counts := top.From(topic("events")).GroupBy("keys", keyOf).Aggregate("counts", func(n, _ string) string { return n + "i" }, topology.AnyOrder())
		updates := counts.Stream().Repartition("updates")
		updates.To(withoutTimeHeader("out"))
		if sorts {
			updates.ToTable("latest")
		}
		return top
	}
	for seed := range slow.Rounds[uint64](8, 40) {
		w := newWorld(t, program(false), rand.New(rand.NewPCG(seed, 3)))
		for version := range 2 {
			if version > 0 {
				w.deploy(program(true))
			}
			for range 30 {
				w.send(event{Topic: "events", Partition: w.Int32N(partitions), Value: fmt.Sprint(w.IntN(4)), At: 1000 - w.Int64N(10)})
			}
			for range w.IntN(1500) {
				w.step()
			}
		}
		w.settle(time.Minute)
		w.expectKeyOrder(fmt.Sprint("seed ", seed), "out", nil)
	}
}

// After a rollback to a program that does not sort, the task finishes the records that had waited. It must not go on to sort its backlog:
// without watermarks, it would read all of that into the sorter, and process one record for each fetch.
func TestSortingEndsAfterARollback(t *testing.T) {
	program := func(sorts bool) *topology.Topology {
		top := topology.New()
		events := top.From(topic("events")).SelectKey(keyOf).Repartition("events")
		events.To(withoutTimeHeader("out"))
		if sorts {
			events.ToTable("latest")
		}
		return top
	}
	w := newWorld(t, program(true), rand.New(rand.NewPCG(1, 1)))
	w.send(event{Topic: "events", Value: "k/waits", At: 1000})
	w.send(event{Topic: "events", Partition: 1, Value: "k/unread", At: 1000})
	w.settle(0, w.tasks[1])
	w.expect(nil)

	w.deploy(program(false))
	reader := w.tasks[partitions+client.PartitionOf([]byte("k"), partitions)]
	for n := range int64(100) {
		w.send(event{Topic: "events", Value: "k/backlog", At: 1000 + n})
	}
	w.settle(0, reader)
	w.fetch(reader, 0, 50)
	for w.run(reader, 1000) > 0 && !reader.Needs(0) {
	}
	w.commit(reader)
	if len(w.values("out")) != 50 {
		t.Errorf("the task needs another fetch after it has processed %d of 50 records", len(w.values("out")))
	}
}

// expectKeyOrder fails unless the values of each key in a topic ascend. arrange can change the order of a partition first.
func (w *world) expectKeyOrder(run, topic string, arrange func([]plan.Record) []plan.Record) {
	w.t.Helper()
	for n := range int32(partitions) {
		records := w.log[partition{topic, n}]
		last := map[string]string{}
		if arrange != nil {
			records = arrange(records)
		}
		for _, r := range records {
			if string(r.Value) < last[string(r.Key)] {
				w.t.Fatalf("%s: %s comes after %s in topic %s", run, r.Value, last[string(r.Key)], topic)
			}
			last[string(r.Key)] = string(r.Value)
		}
	}
}

// sortedByHandover returns records in the order in which another app would process them.
func sortedByHandover(records []plan.Record) []plan.Record {
	return slices.SortedStableFunc(slices.Values(records), func(a, b plan.Record) int {
		first, _ := plan.HandoverOf(&a)
		second, _ := plan.HandoverOf(&b)
		return cmp.Or(cmp.Compare(first.Time, second.Time), bytes.Compare(first.Order, second.Order))
	})
}

// Newly deployed operators start at the app's current event time. A single record from the future must therefore not
// advance time downstream of a repartition, even if the program doesn't use event time yet.
func TestWrongClockDoesNotMoveTheTimeBehindARepartition(t *testing.T) {
	for name, build := range map[string]func(events *stream){
		"single records":     func(events *stream) { events.SelectKey(keyOf).Repartition("keys").To(withoutTimeHeader("out")) },
		"partial aggregates": func(events *stream) { events.GroupBy("keys", keyOf).Count("counts") },
		"partial aggregates of windows": func(events *stream) {
			events.GroupBy("keys", keyOf).Window(topology.Tumbling(time.Second).Grace(0)).Count("counts")
		},
		"updates of a table": func(events *stream) {
			events.ToTable("latest").Stream().SelectKey(keyOf).Repartition("keys").To(withoutTimeHeader("out"))
		},
	} {
		t.Run(name, func(t *testing.T) {
			top := topology.New()
			build(top.From(topic("events")))
			w := newWorld(t, top, rand.New(rand.NewPCG(1, 1)))
			w.believeUntil(1000)
			for _, at := range []int64{1000, 4e12, 1010} {
				w.send(event{Topic: "events", Value: "k/1", At: at})
				w.settle(time.Second)
			}
			reached := int64(plan.NoTime)
			for p, o := range w.committed {
				if p.topic != "events" {
					reached = max(reached, o.Checkpoint.Task.StreamTime)
				}
			}
			if reached != 1010 {
				t.Errorf("the tasks behind the repartition have reached %s, want %s", plan.TimeText(reached), plan.TimeText(1010))
			}
		})
	}
}

func withoutTimeHeader(name string) topology.Topic[string, string] {
	return topology.NewTopic(name, serde.String, serde.String, topology.WithoutTimeHeader())
}
