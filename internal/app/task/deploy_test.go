package task_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/app/plan"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// deploy replaces all tasks by those of another program, which continue at the last commits.
func (w *world) deploy(top *topology.Topology) {
	next := newWorld(w.t, top, w.Rand)
	w.plan, w.layout, w.trackers, w.progress, w.tasks = next.plan, next.layout, next.trackers, next.progress, next.tasks
	for _, p := range w.tasks {
		w.start(p)
	}
}

// Deploys add and remove the only ordered operator behind a repartition, whose readers are always behind. So its topic has records with and
// without turns, one kind after the other. The output that was there all the time must get those of each key in their order, and a lookup
// must find the rows of a table that is older than their partitions.
func TestDeploysThatBeginAndEndSorting(t *testing.T) {
	program := func(looksUp, twice bool) *topology.Topology {
		top := topology.New()
		events := top.From(topic("events"))
		if twice {
			events = events.SelectKey(func(v string) string { return "first " + keyOf(v) }).Repartition("first")
		}
		events = events.SelectKey(keyOf).Repartition("events")
		events.To(topology.NewTopic("out", serde.String, serde.String, topology.WithoutTimeHeader())) // with it, all records have turns
		if looksUp {
			rows := top.From(topic("rows")).ToTable("table")
			events.LeftJoinTable(rows, func(event, row string, _ bool) string { return pair(event, row) }).To(topic("joined"))
		}
		return top
	}
	const keys = 2 * partitions
	for seed := range uint64(80) {
		w := newWorld(t, program(false, seed%4 > 1), rand.New(rand.NewPCG(seed, 2)))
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
			w.deploy(program(version%2 == 1, seed%4 > 1))
			for range 60 {
				send(w.IntN(keys), 1000+int64(10*len(sent))-w.Int64N(1000))
			}
			for range w.IntN(400) {
				w.step()
			}
		}
		w.settle(time.Minute)
		w.expect(sent)
		for n := range int32(partitions) {
			last := map[string]string{}
			for _, r := range w.log[partition{"out", n}] {
				if string(r.Value) < last[string(r.Key)] {
					t.Fatalf("seed %d: %s comes after %s", seed, r.Value, last[string(r.Key)])
				}
				last[string(r.Key)] = string(r.Value)
			}
		}
		if missed := slices.DeleteFunc(w.values("joined"), func(v string) bool { return strings.HasSuffix(v, "+row") }); len(missed) > 0 {
			t.Fatalf("seed %d: these have found no row: %q", seed, missed)
		}
	}
}
