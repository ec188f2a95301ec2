package lifecycle_test

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/leatlog/leat/broker"
	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/report"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// tableRig runs an app that keeps each key's last value in one partition, and writes that table to a topic.
type tableRig struct {
	testing.TB
	address  string
	producer *kgo.Client
	// suffix is appended to the values by the processes that start from now on.
	suffix string
	// regroups puts the table behind a repartition topic.
	regroups bool
	// isSlow makes each row take some time on its way to the output.
	isSlow atomic.Bool
}

// tableProcess is one of a tableRig's processes.
type tableProcess struct {
	*stream.App
	dir  string
	stop func()
}

func newTableRig(t testing.TB, rows int, options ...brokertest.Option) *tableRig {
	r := &tableRig{TB: t, address: brokertest.Start(t, options...).Addr()}
	r.producer = get(kgo.NewClient(kgo.SeedBrokers(r.address), kgo.DefaultProduceTopic("in")))(t)
	t.Cleanup(r.producer.Close)
	get(kadm.NewClient(r.producer).CreateTopics(t.Context(), 1, 1, nil, "in", "out"))(t)
	written := kgo.AbortingFirstErrPromise(r.producer)
	for row := range rows {
		key := fmt.Sprintf("%016x", uint64(row)*0x9e3779b97f4a7c15) // scattered, like most real keys
		r.producer.Produce(t.Context(), kgo.KeyStringRecord(key, strings.Repeat(key, 3)), written.Promise())
	}
	if err := written.Err(); err != nil {
		t.Fatal(err)
	}
	return r
}

// start starts a process. Unless cfg has a state directory, it gets an empty one.
func (r *tableRig) start(version int, cfg stream.Config) *tableProcess {
	suffix := r.suffix
	delay := func(value string) string {
		if r.isSlow.Load() {
			time.Sleep(20 * time.Millisecond)
		}
		return value
	}
	top := topology.New()
	input := top.From(topology.NewTopic("in", serde.String, serde.String))
	if r.regroups {
		input = input.Repartition("regrouped")
	}
	input.GroupByKey().
		Aggregate("rows", func(_, value string) string { return value + suffix }, topology.Version(version)).
		MapValues(delay).
		To(topology.NewTopic("out", serde.String, serde.String))
	cfg.AppID = "table"
	cfg.Bootstrap = []string{r.address}
	if cfg.StateDir == "" {
		cfg.StateDir = r.TempDir()
	}
	p := &tableProcess{App: get(stream.New(get(top.Build())(r), cfg))(r), dir: cfg.StateDir}
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() {
		if err := p.Run(ctx); err != nil {
			r.Error(err)
		}
	})
	p.stop = func() {
		cancel()
		running.Wait()
	}
	r.Cleanup(p.stop)
	return p
}

// await is like await.True, but leaves a benchmark enough time for millions of rows.
func (r *tableRig) await(what string, condition func() bool) {
	r.Helper()
	if _, isBenchmark := r.TB.(*testing.B); !isBenchmark {
		await.True(r, what, condition)
		return
	}
	for deadline := time.Now().Add(15 * time.Minute); !condition(); time.Sleep(10 * time.Millisecond) {
		if r.Failed() || time.Now().After(deadline) {
			r.Fatal("gave up waiting until ", what)
		}
	}
}

// awaitServing waits until a process has committed a new record, and has finished its corrections.
func (r *tableRig) awaitServing(p *tableProcess) {
	r.Helper()
	r.awaitNewRecord(p, "")
}

// awaitNewRecord waits until a process has committed a new record, and reports that it is correcting the given store.
func (r *tableRig) awaitNewRecord(p *tableProcess, correcting string) {
	r.Helper()
	last := get(r.producer.ProduceSync(r.Context(), kgo.KeyStringRecord("last", "record")).First())(r)
	r.await("the process has caught up", func() bool {
		return slices.ContainsFunc(p.Health().Tasks, func(t report.TaskHealth) bool {
			return t.Running && t.Correcting == correcting && t.Inputs[0].Committed > last.Offset
		})
	})
}

// longestGap writes a record every few milliseconds while during runs. It returns the longest time for which a
// read-committed consumer saw no result.
func (r *tableRig) longestGap(during func()) time.Duration {
	consumer := get(kgo.NewClient(kgo.SeedBrokers(r.address), kgo.ConsumeTopics("out"),
		kgo.ConsumeResetOffset(kgo.NewOffset().AtEnd()), kgo.FetchIsolationLevel(kgo.ReadCommitted())))(r)
	defer consumer.Close()
	var running sync.WaitGroup
	defer running.Wait()
	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()
	running.Go(func() {
		for n := 0; ctx.Err() == nil; n++ {
			if err := r.producer.ProduceSync(r.Context(), kgo.KeyStringRecord("probe", fmt.Sprint(n))).FirstErr(); err != nil {
				r.Error(err)
				return
			}
			time.Sleep(2 * time.Millisecond)
		}
	})
	var results, longest atomic.Int64
	running.Go(func() {
		var last time.Time
		for ctx.Err() == nil {
			if consumer.PollFetches(ctx).NumRecords() == 0 {
				continue
			}
			if !last.IsZero() {
				longest.Store(max(longest.Load(), int64(time.Since(last))))
			}
			last = time.Now()
			results.Add(1)
		}
	})
	awaitResults := func() {
		enough := results.Load() + 10
		r.await("results arrive", func() bool { return results.Load() >= enough })
	}
	awaitResults()
	during()
	awaitResults()
	return time.Duration(longest.Load())
}

// productionDefaults undoes the settings with which package brokertest speeds up tests.
var productionDefaults = brokertest.Configure(func(c *broker.Config) {
	*c = broker.Config{DataDir: c.DataDir, Listen: c.Listen, ClusterName: c.ClusterName}
})

// BenchmarkCutoverPause compares the output's longest pause in a plain rolling restart with that in a rolling deploy
// that rebuilds the table. Each new process starts with an empty disk, and the old one is stopped when the new one is
// ready. Run it with -benchtime 1x; the large size takes minutes, and -short skips it.
func BenchmarkCutoverPause(b *testing.B) {
	for _, rows := range []int{50_000, 5_000_000} {
		b.Run(fmt.Sprint("rows=", rows), func(b *testing.B) {
			if testing.Short() && rows > 50_000 {
				b.Skip("it takes minutes")
			}
			r := newTableRig(b, rows, productionDefaults)
			version := 1
			serving := r.start(version, stream.Config{})
			r.awaitServing(serving)
			replace := func() {
				next := r.start(version, stream.Config{})
				r.await("the new process is ready", func() bool { return next.Ready() == nil })
				serving.stop()
				serving = next
				r.awaitServing(serving)
			}
			var restart, deploy time.Duration
			for b.Loop() {
				restart = max(restart, r.longestGap(replace))
				version++
				deploy = max(deploy, r.longestGap(replace))
			}
			b.ReportMetric(restart.Seconds()*1000, "restart-ms")
			b.ReportMetric(deploy.Seconds()*1000, "deploy-ms")
			b.ReportMetric(deploy.Seconds()/restart.Seconds(), "deploy/restart")
		})
	}
}

func TestPreviousStoreIsReusedAndThenRemoved(t *testing.T) {
	t.Parallel()
	const rows = 5000
	r := newTableRig(t, rows, brokertest.InMemoryDisk())
	old := r.start(1, stream.Config{})
	r.awaitServing(old)
	old.stop()

	next := r.start(2, stream.Config{StateDir: old.dir, OnRestore: func(p report.RestoreProgress) {
		if strings.HasPrefix(p.Store, "rows.before-") && p.Total > rows/10 {
			t.Errorf("the task restores %d offsets of a store that is on its disk", p.Total)
		}
	}})
	r.awaitServing(next)
	r.await("only the rebuilt store is left", func() bool {
		return len(get(filepath.Glob(filepath.Join(next.dir, "0_0", "rows*")))(t)) == 1
	})
}

func TestCorrectionsMoveToAStandby(t *testing.T) {
	slow.Test(t)
	t.Parallel()
	const rows = 20_000
	r := newTableRig(t, rows, brokertest.InMemoryDisk())
	old := r.start(1, stream.Config{})
	r.awaitServing(old)
	old.stop()

	r.suffix = " corrected"
	r.isSlow.Store(true)
	first := r.start(2, stream.Config{StandbyReplicas: 1})
	r.awaitNewRecord(first, "rows")
	second := r.start(2, stream.Config{StandbyReplicas: 1, OnRestore: func(p report.RestoreProgress) {
		if p.Total > rows/10 {
			t.Errorf("the task restores %d offsets of store %s despite its standby", p.Total, p.Store)
		}
	}})
	follows := func(p *tableProcess, stores int) bool {
		return slices.ContainsFunc(p.Health().Standbys, func(s report.StandbyHealth) bool { return len(s.Stores) == stores && s.Lag == 0 })
	}
	r.await("the standby has both stores", func() bool { return follows(second, 2) })
	first.stop()
	r.awaitNewRecord(second, "rows")

	third := r.start(2, stream.Config{StandbyReplicas: 1})
	r.await("the next standby has both stores", func() bool { return follows(third, 2) })
	soon, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	if second.EndInput(soon) == nil {
		t.Error("the input has ended before the corrections")
	}
	r.isSlow.Store(false)
	if err := second.EndInput(t.Context()); err != nil {
		t.Fatal(err)
	}
	r.awaitCorrected(rows + 1)
	r.await("the standby has dropped the previous store", func() bool { return follows(third, 1) })
}

// awaitCorrected waits until the output has a value with the current suffix for this many keys.
func (r *tableRig) awaitCorrected(keys int) {
	consumer := get(kgo.NewClient(kgo.SeedBrokers(r.address), kgo.ConsumeTopics("out"), kgo.FetchIsolationLevel(kgo.ReadCommitted())))(r)
	defer consumer.Close()
	corrected := map[string]bool{}
	r.await("all rows are corrected", func() bool {
		soon, cancel := context.WithTimeout(r.Context(), time.Second)
		defer cancel()
		for _, record := range consumer.PollFetches(soon).Records() {
			if strings.HasSuffix(string(record.Value), r.suffix) {
				corrected[string(record.Key)] = true
			}
		}
		return len(corrected) == keys
	})
}

func TestCutoverWaitsForNeitherRestoresNorCorrections(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	const rows = 20_000
	r := newTableRig(t, rows, brokertest.InMemoryDisk())
	old := r.start(1, stream.Config{})
	r.awaitServing(old)

	r.suffix = " corrected"
	r.isSlow.Store(true)
	next := r.start(2, stream.Config{OnRestore: func(p report.RestoreProgress) {
		if p.Total > rows/10 {
			t.Errorf("the task restores %d offsets of store %s during the pause", p.Total, p.Store)
		}
	}})
	r.await("the new process is ready", func() bool { return next.Ready() == nil })
	old.stop()
	r.awaitNewRecord(next, "rows")
	r.isSlow.Store(false)
	r.awaitCorrected(rows + 1)
}
