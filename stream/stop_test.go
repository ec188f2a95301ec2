package stream_test

import (
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/sealed"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/internal/lifecycle/plantopic"
	"github.com/leatlog/leat/topology"
)

// stoppedWithoutDrain is like stopped, but leaves the records in flight where they are.
func (r *running) stoppedWithoutDrain() {
	r.t.Helper()
	r.Pause()
	r.stopped()
}

// drainsPatiently keeps a slow machine from ending the drain at a stop.
func drainsPatiently(cfg *stream.Config) {
	sealed.Edit(cfg).DrainPatience = await.Timeout
	sealed.Edit(cfg).StopTimeout = 2 * await.Timeout
}

func awaitSharing(t *testing.T, apps ...*running) {
	t.Helper()
	await.True(t, "all processes run tasks", func() bool {
		return !slices.ContainsFunc(apps, func(r *running) bool { return r.State() != stream.Running || len(r.Health().Tasks) == 0 })
	})
}

func TestRollingDeployRemovesARepartition(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	for name, stopFirst := range map[string]func(*running){
		"together":            func(r *running) { r.stop() },
		"one after the other": (*running).stopped,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			testRemovalOfRepartition(t, stopFirst)
		})
	}
}

func testRemovalOfRepartition(t *testing.T, stopFirst func(*running)) {
	c := newCluster(t)
	in, out := c.topic("in", 2), c.topic("out", 1)
	// The records stay in the repartition topic until a process drains.
	var draining atomic.Bool
	hold := func(r *topology.Record[string, string]) (string, error) {
		if !draining.Load() {
			return "", fmt.Errorf("record %s is held back", r.Key)
		}
		return "old", nil
	}
	before := planOf(t, func(from func(string) texts) {
		retry := topology.OnError(topology.Retry(1000, time.Millisecond))
		from(in).Repartition("spread").MapValuesRecord(hold, retry).To(textTopic(out))
	})
	after := planOf(t, func(from func(string) texts) { from(in).To(textTopic(out)) })
	releases := func(cfg *stream.Config) {
		drainsPatiently(cfg)
		onLog("draining the app", func() { draining.Store(true) })(cfg)
	}
	first, second := c.start(before, releases), c.start(before, releases)
	awaitSharing(t, first, second)
	successors := []*running{c.startWaiting(after), c.startWaiting(after)}

	sent := 0
	loadUntil := func(what string, condition func() bool) {
		await.True(t, what, func() bool {
			done := condition()
			c.produce(in, keyed(sent, 10)...)
			sent += 10
			return done
		})
	}
	loadUntil("records are in flight", func() bool { return c.committedOffset(in) > 0 })
	stopFirst(first)
	second.stop()
	loadUntil("the old processes stop", func() bool { return first.State() == stream.Stopped && second.State() == stream.Stopped })
	awaitSharing(t, successors...)

	seen := map[string]bool{}
	byValue := map[string]int{}
	c.reader(out).until("all results", func(r plan.Record) bool {
		if seen[string(r.Key)] {
			t.Errorf("record %s has two results", r.Key)
		}
		seen[string(r.Key)] = true
		byValue[string(r.Value)]++
		return len(seen) == sent
	})
	if byValue["old"] == 0 || byValue["v"] == 0 {
		t.Errorf("want results from both programs, got %v", byValue)
	}
}

// One producer is an hour behind the other. A drain up to the latest event time would have to read its records for an hour.
func TestDrainEndsAlthoughAProducerIsLate(t *testing.T) {
	slow.Extra(t)
	r := newRebuilding(t)
	program := r.trailing(1)
	r.produce(r.in, row("0", "punctual", minute(60)))
	app := r.start(program, drainsPatiently)
	r.awaitRows(r.rows, map[string]string{"all": "punctual"})

	want := "punctual"
	writeUntil := func(what string, done func() bool) {
		await.True(t, what, func() bool {
			r.produce(r.in, row("1", "x", minute(1)))
			want += "x"
			return done()
		})
	}
	writeUntil("late records are flowing", func() bool { return len(want) > 30 })
	app.stop()
	writeUntil("the app has drained", func() bool { return app.State() == stream.Stopped })
	manifest := must(plantopic.ReadManifest(t.Context(), r.client, r.prefix+"app"))(t)
	if waiting := must(plantopic.Waiting(t.Context(), r.client, manifest.App, manifest.WaitingPlaces()))(t); len(waiting) > 0 {
		t.Fatalf("the drain has left records in %v", waiting)
	}
	r.run(program)
	r.awaitRows(r.rows, map[string]string{"all": want})
}
