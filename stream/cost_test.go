package stream_test

import (
	"context"
	"encoding/binary"
	"fmt"
	"net"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// requests counts the requests of a process by their key.
type requests [kmsg.MaxKey + 1]atomic.Int64

func (r *requests) dial(ctx context.Context, network, address string) (net.Conn, error) {
	conn, err := new(net.Dialer).DialContext(ctx, network, address)
	return keyedConn{conn, r}, err
}

// keyedConn relies on the client writing each request with one call.
type keyedConn struct {
	net.Conn
	requests *requests
}

func (c keyedConn) Write(b []byte) (int, error) {
	c.requests[binary.BigEndian.Uint16(b[4:])].Add(1)
	return c.Conn.Write(b)
}

// pageViews is an app that re-keys records and feeds them to an operator that uses a watermark.
type pageViews struct {
	*cluster
	in   string
	plan *topology.Plan
	out  *reader
	sent int64
}

func newPageViews(t *testing.T, partitions int32, ordered bool) *pageViews {
	v := &pageViews{cluster: newCluster(t)}
	top := topology.New()
	out := v.topic("out", 1)
	v.in = v.topic("in", partitions)
	v.out = v.reader(out)
	pages := top.From(topology.NewTopic(v.in, serde.String, serde.String)).GroupBy("by-page", func(page string) string { return page })
	if ordered {
		pages.Reduce("last", func(_, page string) string { return page }).To(topology.NewTopic(out, serde.String, serde.String))
	} else {
		pages.Window(topology.Tumbling(time.Hour)).Count("views").To(topology.NewTopic(out, serde.Windowed(serde.String, time.Hour), serde.Int64))
	}
	v.plan = must(top.Build())(t)
	return v
}

// pass writes n views of new pages, each a millisecond after the last, and waits for their results.
func (v *pageViews) pass(n int) {
	v.t.Helper()
	var views []plan.Record
	for range n {
		v.sent++
		views = append(views, plan.Record{Timestamp: v.sent, Key: fmt.Append(nil, v.sent), Value: fmt.Append(nil, "page-", v.sent)})
	}
	v.produce(v.in, views...)
	v.out.until("the results", func(plan.Record) bool { n--; return n == 0 })
}

// entries returns the number of offsets in the internal topics of the app, and in the topic with its commits.
func (v *pageViews) entries() (n int64) {
	for name, topic := range must(v.client.Topics(v.t.Context()))(v.t) {
		if name != v.in {
			for _, end := range must(v.client.ListOffsets(v.t.Context(), topic.All(), client.LatestOffset, false))(v.t) {
				n += end
			}
		}
	}
	return n
}

// Each record advances the watermark of every task downstream of the repartition. This must not cost a record or a
// commit per task.
func TestRecordCostsTheSameWithMorePartitions(t *testing.T) {
	t.Parallel()
	slow.Test(t)
	for _, ordered := range []bool{false, true} {
		t.Run(fmt.Sprint("ordered=", ordered), func(t *testing.T) {
			t.Parallel()
			const records = 20
			each := map[int32]int64{}
			for _, partitions := range []int32{2, 64} {
				v := newPageViews(t, partitions, ordered)
				app := v.start(v.plan, nil)
				v.pass(10 * int(partitions))
				await.True(t, "the commits after these records", func() bool {
					before := v.entries()
					v.pass(1)
					return v.entries()-before < 64
				})
				before := v.entries()
				for range records {
					v.pass(1)
				}
				each[partitions] = (v.entries() - before) / records
				app.stopped()
			}
			t.Logf("entries in the log for each record, by the number of partitions: %v", each)
			if each[64] > 2*each[2] {
				t.Error("want at most twice as many")
			}
		})
	}
}

// meteredConn counts the bytes that a process receives.
type meteredConn struct {
	net.Conn
	received *atomic.Int64
}

func (c meteredConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	c.received.Add(int64(n))
	return n, err
}

// An ordered record needs at least two snapshots, and one complete snapshot takes more than 150 bytes for each task. Complete
// snapshots still occur now and then, so the test waits for a record that gets by without one.
func TestOrderedRecordNeedsNoCompleteSnapshot(t *testing.T) {
	t.Parallel()
	slow.Test(t)
	const tasks = 256
	v := newPageViews(t, tasks/2, true)
	var received atomic.Int64
	var apps []*running
	for range 2 {
		apps = append(apps, v.start(v.plan, func(cfg *stream.Config) {
			cfg.Dialer = func(ctx context.Context, network, address string) (net.Conn, error) {
				conn, err := new(net.Dialer).DialContext(ctx, network, address)
				return meteredConn{conn, &received}, err
			}
		}))
		await.True(t, "tasks in the new process", func() bool { return len(ranTasks(apps[len(apps)-1])) > 0 })
		v.pass(tasks)
		await.True(t, fmt.Sprint("a cheap record with ", len(apps), " processes"), func() bool {
			received.Store(0)
			v.pass(1)
			return received.Load() < 150*tasks
		})
	}
}

// An idle app only polls its input's end offsets.
func TestIdleAppReadsNoCommittedOffsets(t *testing.T) {
	slow.Test(t)
	t.Parallel()
	v := newPageViews(t, 2, false)
	asked := &requests{}
	v.start(v.plan, func(cfg *stream.Config) { cfg.Dialer = asked.dial })
	v.pass(10)
	var fetches, lists int64
	var since time.Time
	await.True(t, "three snapshots in a row without committed offsets", func() bool {
		if n := asked[kmsg.OffsetFetch].Load(); n != fetches {
			fetches = n
			lists = asked[kmsg.ListOffsets].Load()
			since = time.Now()
		}
		return asked[kmsg.ListOffsets].Load() >= lists+5 // two can belong to the last complete one
	})
	if took := time.Since(since); took < 4*time.Second {
		t.Errorf("they took only %v", took)
	}
	v.pass(1)
}

func TestOneProcessReadsTheOffsetsForAll(t *testing.T) {
	slow.Test(t)
	t.Parallel()
	v := newPageViews(t, 6, true)
	var apps []*running
	var asked []*requests
	start := func(idle time.Duration) {
		r := &requests{}
		apps, asked = append(apps, v.start(v.plan, func(cfg *stream.Config) {
			cfg.Dialer = r.dial
			cfg.IdleTimeout = idle
		})), append(asked, r)
	}
	// readers waits until records pass the app while this many processes ask for offsets, and returns the first of these.
	readers := func(want int) (first int) {
		t.Helper()
		await.True(t, fmt.Sprint(want, " processes that read offsets"), func() bool {
			for _, r := range asked {
				r[kmsg.OffsetFetch].Store(0)
				r[kmsg.ListOffsets].Store(0)
			}
			for range 3 {
				v.pass(12)
			}
			asks := func(r *requests) bool { return r[kmsg.OffsetFetch].Load()+r[kmsg.ListOffsets].Load() > 0 }
			first = slices.IndexFunc(asked, asks)
			return len(slices.DeleteFunc(slices.Clone(asked), func(r *requests) bool { return !asks(r) })) == want &&
				!slices.ContainsFunc(apps, func(app *running) bool { return len(ranTasks(app)) != 12/len(apps) })
		})
		return first
	}
	for range 3 {
		start(time.Minute)
	}
	leader := readers(1)
	apps[leader].stopped()
	apps = slices.Delete(apps, leader, leader+1)
	asked = slices.Delete(asked, leader, leader+1)
	readers(1)
	start(time.Hour) // it would draw other conclusions
	apps[0].stopped()
	apps, asked = apps[1:], asked[1:]
	readers(2)
}

// Each task of a new app must rule out that its committed offsets were lost. The check covers all partitions, so the
// tasks share it.
func TestTasksOfANewAppShareTheirCheck(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	const tasks = 256
	v := newPageViews(t, tasks/2, false)
	asked := &requests{}
	app := v.start(v.plan, func(cfg *stream.Config) { cfg.Dialer = asked.dial })
	await.True(t, "all tasks", func() bool { return len(ranTasks(app)) == tasks })
	if n := asked[kmsg.OffsetFetch].Load(); n >= 2*tasks {
		t.Errorf("%d tasks have asked %d times for committed offsets, want little more than once each", tasks, n)
	}
}
