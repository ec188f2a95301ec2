package stream_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// asyncJob passes consecutive numbers, spread over ten keys, through an asynchronous call.
type asyncJob struct {
	plan    *topology.Plan
	results *reader
	// entered is the highest number that has reached the operator.
	entered atomic.Int64
	// got counts the results of each key, and total all of them.
	got   [10]int
	total int
}

func newAsyncJob(c *cluster, count int, call func(ctx context.Context, n int) error, opts ...topology.AsyncOption) *asyncJob {
	in, out := c.topic("in", 1), c.topic("out", 1)
	j := &asyncJob{results: c.reader(out)}
	top := topology.New()
	numbers := top.From(topology.NewTopic(in, serde.String, serde.String)).MapValuesRecord(func(r *topology.Record[string, string]) (int64, error) {
		n, err := strconv.ParseInt(r.Value, 10, 64)
		j.entered.Store(max(n, j.entered.Load()))
		return n, err
	})
	numbers.MapValuesAsync("calls", func(ctx context.Context, r *topology.Record[string, int64]) (string, error) {
		return fmt.Sprint(r.Value), call(ctx, int(r.Value))
	}, append(opts, topology.CallTimeout(time.Hour))...).To(topology.NewTopic(out, serde.String, serde.String))
	j.plan = must(top.Build())(c.t)
	var records []plan.Record
	for n := range count {
		records = append(records, plan.Record{Timestamp: time.Now().UnixMilli(), Key: fmt.Append(nil, n%10), Value: fmt.Append(nil, n)})
	}
	c.produce(in, records...)
	return j
}

// expect reads committed results until it has seen total of them, and checks their order within each key.
func (j *asyncJob) expect(t *testing.T, total int) {
	t.Helper()
	j.results.until("the results", func(r plan.Record) bool {
		key := int(r.Key[0] - '0')
		if want := fmt.Sprint(10*j.got[key] + key); string(r.Value) != want {
			t.Fatalf("key %d has the result %s, want %s", key, r.Value, want)
		}
		j.got[key]++
		j.total++
		return j.total >= total
	})
}

func TestAsyncCallOutlastsTheTransactionTimeout(t *testing.T) {
	slow.Test(t)
	t.Parallel()
	const timeout = 2 * time.Second
	c := newCluster(t)
	answer := make(chan struct{})
	j := newAsyncJob(c, 100, func(ctx context.Context, n int) error {
		if n == 0 {
			select {
			case <-answer:
			case <-ctx.Done():
			}
		}
		return ctx.Err()
	})
	c.start(j.plan, func(cfg *stream.Config) { cfg.TransactionTimeout = timeout })
	j.expect(t, 90)
	time.Sleep(timeout + timeout/4)
	close(answer)
	j.expect(t, 100)
}

// The service stops answering, so that the task stops reading. After a kill, another process continues with the
// records in the changelog, although a call fails.
func TestAsyncCallsOutliveTheirProcess(t *testing.T) {
	t.Parallel()
	const answered, concurrency = 200, 4
	c := newCluster(t)
	var hanging atomic.Int64
	var repaired, failed atomic.Bool
	j := newAsyncJob(c, 1000, func(ctx context.Context, n int) error {
		if n >= answered && !repaired.Load() {
			hanging.Add(1)
			defer hanging.Add(-1)
			<-ctx.Done()
		}
		if n == 500 && !failed.Swap(true) {
			return errors.New("the service fails once")
		}
		return ctx.Err()
	}, topology.Concurrency(concurrency), topology.InMemory())
	dir := t.TempDir()
	static := func(cfg *stream.Config) {
		cfg.InstanceID = "static"
		cfg.StateDir = dir
	}
	app := c.start(j.plan, static)
	j.expect(t, answered)
	const last = answered + 16*concurrency - 1
	await.True(t, "the backlog is full", func() bool { return j.entered.Load() == last && hanging.Load() == concurrency })
	app.kill()
	await.True(t, "the calls are canceled", func() bool { return hanging.Load() == 0 })
	if n := j.entered.Load(); n != last {
		t.Errorf("the task has read up to %d, want %d", n, last)
	}
	_ = app.wait() // it was killed
	repaired.Store(true)
	c.start(j.plan, static)
	j.expect(t, 1000)
}

func TestTasksShareTheLimitOfAsyncCalls(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	const limit, keys = 3, 20
	c := newCluster(t)
	in := c.topic("in", 4)
	var calls atomic.Int64
	answer := make(chan struct{})
	top := topology.New()
	source := top.From(topology.NewTopic(in, serde.String, serde.String))
	seen := c.topic("seen", 1)
	source.MapValues(func(string) string { return "seen" }).To(topology.NewTopic(seen, serde.String, serde.String))
	source.MapValuesAsync("calls", func(ctx context.Context, _ *topology.Record[string, string]) (string, error) {
		calls.Add(1)
		select {
		case <-answer:
		case <-ctx.Done():
		}
		return "", ctx.Err()
	}, topology.Concurrency(limit), topology.CallTimeout(time.Hour), topology.InMemory())
	c.produce(in, lines("N", keys)...)
	c.start(must(top.Build())(t), nil)
	c.reader(seen).values(slices.Repeat([]string{"seen"}, keys)...)
	await.True(t, "the first calls", func() bool { return calls.Load() >= limit })
	if n := calls.Load(); n != limit {
		t.Errorf("%d calls run at the same time", n)
	}
	close(answer)
	await.True(t, "all calls", func() bool { return calls.Load() >= keys })
}
