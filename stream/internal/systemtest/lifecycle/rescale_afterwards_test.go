package lifecycle_test

import (
	"context"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/admin"
	"github.com/leatlog/leat/stream/internal/replay"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// This file tests other operations on an app that has been rescaled.

// The calls of a drain need the order of the input, part of which the new tasks still have to inherit.
func TestDrainWithInheritedRecords(t *testing.T) {
	slow.Extra(t)
	r := newRescaleRig(t)
	var answers atomic.Bool
	r.build(func(events, rows func() *text) *text {
		return events().MapValuesAsync("calls", func(ctx context.Context, r *record) (string, error) {
			if !answers.Load() {
				<-ctx.Done()
				return "", ctx.Err()
			}
			return r.Value, nil
		}, topology.CallTimeout(time.Hour)).Repartition("again").JoinTable(rows().ToTable("table"), join)
	})
	r.write(round("rows", "1", 10, before)...)
	_, stop := r.start()
	awaitRead := func(topic string) {
		await.True(t, "the app has read topic "+topic, func() bool {
			var read int64
			for p, o := range r.committed() {
				if p.Topic == r.prefix+topic {
					read += o.Offset
				}
			}
			return read == 40
		})
	}
	awaitRead("rows")
	r.write(round("events", "a", 20, before)...)
	awaitRead("events")
	stop()
	r.write(append(round("rows", "2", 30, before), round("events", "b", 50, before)...)...)
	r.grow(after, "events", "rows")
	r.write(round("rows", "3", 40, after)...)
	r.rescale(after)

	answers.Store(true)
	draining := r.config
	draining.Drain = true
	app, err := stream.New(r.plan, draining)
	r.must(err)
	ctx, cancel := context.WithTimeout(t.Context(), await.Timeout)
	defer cancel()
	r.must(app.Run(ctx))
	r.must(ctx.Err())
	if got := len(r.output()); got < 40 {
		t.Errorf("the drain has finished %d of 40 calls", got)
	}
	r.verify(append(slices.Repeat([]string{"a1"}, 40), slices.Repeat([]string{"b3"}, 40)...))
}

// compareReplay replays all input, and compares the results with those of the app.
func (r *rescaleRig) compareReplay() *replay.Report {
	r.Helper()
	times, err := replay.ParseRange("start..end", time.Now())
	r.must(err)
	report, err := replay.Run(r.Context(), replay.Config{
		App: r.config.AppID, Plan: plan.Open(r.plan), Client: r.client, Range: times, Diff: true, Examples: 1,
		Dir: r.TempDir(), MemoryBytes: 256 << 20, Timeout: await.Timeout, Log: r.config.Logger,
	})
	r.must(err)
	return report
}

// Older input records stay where the previous partition count put them. Reading them again would split a key across
// two tasks.
func TestReadingTheInputAgain(t *testing.T) {
	slow.Extra(t)
	r := newRescaleRig(t)
	r.build(func(events, _ func() *text) *text {
		return describe(events().GroupByKey().Window(topology.Tumbling(time.Second).Grace(0)).Count("n", topology.OnWindowClose()))
	})
	r.write(round("events", "a", 1100, before)...)
	r.runInput(0)
	r.grow(after, "events")
	r.write(slices.Concat(round("events", "b", 1200, after), round("events", "c", 2200, after), round("events", "d", 3200, after))...)
	r.rescale(after)
	r.runInput(0)

	report := r.compareReplay()
	if differs, unknown := report.Verdict(); differs || unknown != "" || !strings.Contains(report.String(), "before a rescale") {
		t.Errorf("a replay of the same program should compare only the window after the rescale:\n%v", report)
	}
	reset, err := admin.Reset(t.Context(), r.config, admin.ResetOptions{})
	r.must(err)
	if warnings := reset.Warnings(); !slices.ContainsFunc(warnings, func(w string) bool { return strings.Contains(w, "got more partitions") }) {
		t.Errorf("the warnings of a reset are %q", warnings)
	}

	r.build(func(events, _ func() *text) *text { // as the warning says
		return events().Repartition("again").InOrder().GroupByKey().Reduce("all", join).Stream()
	})
	r.start()
	r.awaitRows(func(string) string { return "abcd" })
}

func TestResetNoticesAddedPartitions(t *testing.T) {
	slow.Extra(t)
	r := newRescaleRig(t)
	r.build(func(events, _ func() *text) *text { return events().GroupByKey().Reduce("all", join).Stream() })
	r.write(round("events", "a", 1, before)...)
	r.runInput(0)
	warns := func() bool {
		report, err := admin.Reset(t.Context(), r.config, admin.ResetOptions{DryRun: true})
		r.must(err)
		return slices.ContainsFunc(report.Warnings(), func(w string) bool { return strings.Contains(w, "got more partitions") })
	}
	if warns() {
		t.Error("a reset warns of a topic that has not changed")
	}
	r.grow(after, "events")
	if !warns() {
		t.Error("a reset does not warn of the added partitions")
	}
}

// If the input has records from before partitions were added, a new app would split a key across two tasks.
func TestAppDoesNotBeginWithAddedPartitions(t *testing.T) {
	slow.Extra(t)
	r := newRescaleRig(t)
	directly := func(events, _ func() *text) *text { return events().GroupByKey().Reduce("all", join).Stream() }
	refuses := func() {
		t.Helper()
		r.build(directly)
		compared, err := admin.ComparePlan(t.Context(), r.plan, r.config)
		r.must(err)
		if compared.Compatible() {
			t.Errorf("the comparison is %v", compared)
		}
		app, err := stream.New(r.plan, r.config)
		r.must(err)
		if err := app.Run(t.Context()); err == nil || !strings.Contains(err.Error(), "got more partitions") || !strings.Contains(err.Error(), "put a Repartition") {
			t.Fatalf("the start returns %v", err)
		}
	}
	reset := func() {
		_, err := admin.Reset(t.Context(), r.config, admin.ResetOptions{})
		r.must(err)
	}
	r.write(round("events", "a", 1, before)...)
	r.grow(after, "events")
	r.write(round("events", "b", 2, after)...)
	refuses()

	r.build(func(events, _ func() *text) *text { return events() })
	r.runInput(0)
	refuses() // the new store would be rebuilt from the same records
	r.build(func(events, _ func() *text) *text {
		return events().GroupByKey().Reduce("all", join, topology.Version(1).FromNow()).Stream()
	})
	r.write(round("events", tick, 3, after)...)
	r.runInput(0)
	reset()
	refuses()

	r.build(func(events, _ func() *text) *text {
		return events().Repartition("again").InOrder().GroupByKey().Reduce("all", join).Stream()
	})
	r.start()
	r.awaitRows(func(string) string { return "ab" })
}

// The standbys of two processes have the rows of all keys from before the rescale. One process returns only when the other one has
// continued, and then takes over with its standbys.
func TestStandbysFollowARescale(t *testing.T) {
	slow.Extra(t)
	r := newRescaleRig(t)
	var table *topology.Table[string, string]
	r.build(func(events, _ func() *text) *text {
		table = events().GroupByKey().Reduce("all", join)
		return table.Stream()
	})
	r.config.StandbyReplicas = 1
	dirs := [2]string{t.TempDir(), t.TempDir()}
	apps := [2]*stream.App{}
	stops := [2]func(){}
	start := func(i int) {
		r.config.StateDir = dirs[i]
		apps[i], stops[i] = r.start()
	}
	start(0)
	start(1)
	r.write(round("events", "a", 1, before)...)
	r.awaitRows(func(string) string { return "a" })
	r.awaitStandbys(before, apps[:]...)
	stops[1]()
	stops[0]()

	r.write(round("events", "b", 2, before)...)
	r.grow(after, "events")
	r.write(round("events", "c", 3, after)...)
	r.rescale(after)
	start(0)
	r.awaitRows(func(string) string { return "abc" })
	start(1)
	r.awaitStandbys(after, apps[:]...)
	stops[0]()
	r.write(round("events", "d", 4, after)...)
	r.awaitRows(func(string) string { return "abcd" })
	await.True(t, "the stores have each key once", func() bool {
		var values []string
		for row, err := range apps[1].Table(table).All(t.Context()) {
			if err != nil {
				return false
			}
			values = append(values, row.Value)
		}
		return slices.Equal(values, slices.Repeat([]string{"abcd"}, 40))
	})
}

// awaitStandbys waits until each process has a standby, and each task has one that has read its whole changelog.
func (r *rescaleRig) awaitStandbys(tasks int, apps ...*stream.App) {
	r.Helper()
	await.True(r.T, "each task has a standby that has caught up", func() bool {
		complete := map[string]bool{}
		for _, app := range apps {
			health := app.Health()
			if len(health.Standbys) == 0 {
				return false
			}
			for _, standby := range health.Standbys {
				if standby.Following && standby.Lag == 0 && standby.Stores[0].Offset > 0 {
					complete[standby.Task] = true
				}
			}
		}
		return len(complete) == tasks
	})
}

// A task can inherit from only one rescale. The way out of the refusal loses no record and repeats none.
func TestSecondRescaleBeforeTheInputIsRead(t *testing.T) {
	slow.Extra(t)
	r := newRescaleRig(t)
	r.build(func(events, _ func() *text) *text { return events().GroupByKey().Reduce("all", join).Stream() })
	r.write(round("events", "x", 1, before)...)
	r.runInput(0)
	r.write(round("events", "x", 2, before)...)
	r.grow(after, "events")
	r.rescale(after)
	r.write(round("events", "x", 3, after)...)
	r.grow(2*after, "events")
	r.write(round("events", "x", 4, 2*after)...)
	_, err := r.tryRescale(2 * after)
	r.wantError(err, "from before its last rescale: put a Repartition after its source")

	r.build(func(events, _ func() *text) *text {
		return events().Repartition("again").GroupByKey().Reduce("all", join).Stream()
	})
	_, stop := r.start()
	r.awaitRows(func(string) string { return "xxxx" })
	stop()
	r.rescale(2 * after)
	r.write(round("events", "y", 5, 2*after)...)
	r.start()
	r.awaitRows(func(string) string { return "xxxxy" })
}

// No operator needs the partitions here, but the last record of a key must not be the one that its former partition has.
func TestReplayIntoACompactedTopic(t *testing.T) {
	slow.Extra(t)
	r := newRescaleRig(t)
	top := topology.New()
	r.must(r.client.CreateTopics(t.Context(), client.NewTopic{Name: r.prefix + "latest", Partitions: 1, Replication: -1, Config: map[string]string{"cleanup.policy": "compact"}}))
	top.From(r.topic("events")).To(topology.NewTopic(r.prefix+"latest", serde.String, serde.String, topology.Compacted()))
	top.From(r.topic("rows")).ToTable("table") // an app without state has no rescale
	r.use(top)
	r.write(slices.Concat(round("events", "a", 10, before), round("rows", "a", 10, before))...)
	r.runInput(0)
	r.grow(after, "events", "rows")
	r.rescale(after)
	r.write(round("events", "b", 20, after)...)
	r.runInput(0)
	report := r.compareReplay()
	if differs, _ := report.Verdict(); differs || !strings.Contains(report.String(), "from before a rescale") {
		t.Errorf("the replay does not know of the rescale:\n%v", report)
	}
}

// The offset of an old partition does not show which of its records the new tasks have processed.
func TestReplayKnowsOfInheritedRecords(t *testing.T) {
	slow.Extra(t)
	r := newRescaleRig(t)
	var fails atomic.Bool
	r.build(func(events, _ func() *text) *text {
		return events().PeekRecord(func(r *record) error {
			return map[bool]error{true: errInterrupted}[fails.Load() && keyed("", r.Key, "", 0, after).Partition >= before]
		}, topology.OnError(topology.Retry(1000, 50*time.Millisecond))).Repartition("again").GroupByKey().Reduce("all", join, topology.AnyOrder()).Stream()
	})
	r.write(round("events", "a", 10, before)...)
	r.runInput(0)
	r.write(round("events", "b", 20, before)...)
	r.grow(after, "events")
	r.write(slices.DeleteFunc(round("events", "c", 30, after), func(e event) bool { return e.Partition >= before })...)
	r.rescale(after)
	r.config.Logger = zerolog.Nop() // it would have each retry
	fails.Store(true)
	_, stop := r.start()
	r.awaitRows(func(key string) string {
		return map[bool]string{true: "abc", false: "a"}[keyed("", key, "", 0, after).Partition < before]
	})
	stop()
	fails.Store(false)
	report := r.compareReplay()
	if differs, _ := report.Verdict(); differs || !strings.Contains(report.String(), "has not processed all records from "+plan.TimeText(20)) {
		t.Errorf("the replay does not know how far the app is behind:\n%v", report)
	}
}

func TestPartitionedByReadsAnInputWithAddedPartitions(t *testing.T) {
	slow.Extra(t)
	r := newRescaleRig(t)
	r.write(round("events", "a", 1, before)...)
	r.grow(after, "events")
	r.write(round("events", "b", 2, after)...)
	top := topology.New()
	top.From(r.topic("events"), topology.PartitionedBy(topology.OtherHash)).GroupByKey().Reduce("all", join).To(r.topic("out"))
	r.use(top)
	r.start()
	r.awaitRows(func(string) string { return "ab" })
}
