package stream_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
	"github.com/leatlog/leat/topology/sink"
	"github.com/leatlog/leat/topology/sink/sinktest"
)

func TestPositionAsText(t *testing.T) {
	for text, want := range map[string]stream.Position{"": {}, "a.b-c_d:3:1042": {Topic: "a.b-c_d", Partition: 3, Offset: 1042}} {
		var decoded stream.Position
		encoded, err := json.Marshal(want)
		if err := errors.Join(err, json.Unmarshal(encoded, &decoded)); err != nil || decoded != want || string(encoded) != `"`+text+`"` {
			t.Errorf("%q became %s and %#v: %v", text, encoded, decoded, err)
		}
	}
	for _, text := range []string{"a", "a:1", ":1:2", "a:-1:2", "a:1:-2", "a:+1:2", "a:1:2:3", "a b:1:2", "a\n:1:2", "a:2147483648:2", "a:1:9223372036854775808",
		strings.Repeat("a", 250) + ":1:2"} {
		if p, err := stream.ParsePosition(text); !errors.Is(err, stream.ErrInvalidPosition) {
			t.Errorf("%q: got %v, %v", text, p, err)
		}
	}
}

// positioned is a topology with tables at different distances from its input.
type positioned struct {
	*cluster
	ctx    context.Context
	in     topology.Topic[string, string]
	writer *stream.Writer[string, string]
	plan   *topology.Plan
	// near and far count records by key. far is downstream of two repartitions.
	near, far *topology.Table[string, int64]
	windows   *topology.WindowedTable[string, int64]
	versions  *topology.Table[string, string]
	target    sinktest.Target[string, int64]
}

const positionedPartitions = 2

func newPositioned(t *testing.T) *positioned {
	p := &positioned{cluster: newCluster(t)}
	ctx, cancel := context.WithTimeout(t.Context(), 2*await.Timeout)
	t.Cleanup(cancel)
	p.ctx = ctx
	p.in = topology.NewTopic(p.topic("in", positionedPartitions), serde.String, serde.String)
	top := topology.New()
	in := top.From(p.in)
	p.near = in.GroupByKey().Count("near")
	p.versions = in.ToVersionedTable("versions", time.Hour)
	byKey := in.Map(func(k, v string) (string, string) { return v, k }).Repartition("swapped").GroupBy("back", strings.ToLower)
	p.far = byKey.Count("far")
	p.windows = byKey.Window(topology.Tumbling(time.Hour).Grace(time.Hour)).Count("windows")
	p.far.ToSink("rows", &p.target)
	var err error
	p.plan, err = top.Build()
	if err != nil {
		t.Fatal(err)
	}
	p.writer, err = stream.NewWriter(stream.Config{Bootstrap: []string{p.addr}}, p.in)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(p.writer.Close)
	return p
}

// write writes a record and returns the position just after it.
func (p *positioned) write(key, value string) stream.Position {
	p.t.Helper()
	if err := p.writer.Write(p.ctx, key, value); err != nil {
		p.t.Fatal(err)
	}
	return p.end(key)
}

func (p *positioned) end(key string) stream.Position {
	p.t.Helper()
	partition := client.PartitionOf([]byte(key), positionedPartitions)
	end, err := p.client.ListOffset(p.ctx, client.Partition{Topic: p.in.Name, Partition: partition}, client.LatestOffset)
	if err != nil {
		p.t.Fatal(err)
	}
	return stream.Position{Topic: p.in.Name, Partition: partition, Offset: end}
}

// load keeps all partitions busy until the test ends.
func (p *positioned) load() {
	ctx, stop := context.WithCancel(p.ctx)
	var running sync.WaitGroup
	running.Go(func() {
		for i := 0; p.writer.Write(ctx, fmt.Sprint("load", i%7), fmt.Sprint(i%11)) == nil; i++ {
			time.Sleep(2 * time.Millisecond)
		}
	})
	p.t.Cleanup(func() { stop(); running.Wait() })
}

func (p *positioned) waiter(dialer client.Dialer) *stream.Waiter {
	w, err := stream.NewWaiter(stream.Config{AppID: p.prefix + "app", Bootstrap: []string{p.addr}, Dialer: dialer})
	if err != nil {
		p.t.Fatal(err)
	}
	p.t.Cleanup(w.Close)
	return w
}

func (p *positioned) expect(app *running, table *topology.Table[string, int64], key string, at stream.Position, want int64) {
	p.t.Helper()
	if n, _, err := app.Table(table).Get(p.ctx, key, stream.After(at)); n != want || err != nil {
		p.t.Fatalf("the count of %s after %s: got %d, %v, want %d", key, at, n, err, want)
	}
}

// Each kind of read follows its own write, so that no wait can profit from an earlier one.
func TestReadYourWritesUnderLoadAndRebalances(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	p := newPositioned(t)
	app := p.start(p.plan, nil)
	app.reach(stream.Running)
	w := p.waiter(nil)
	p.load()
	stored := func(key string, n int64) bool {
		return slices.ContainsFunc(p.target.Records(), func(r sink.Record[string, int64]) bool { return r.Key == key && r.Value == n })
	}
	reads := []func(key string, at stream.Position, n int64) (bool, error){
		func(key string, at stream.Position, n int64) (bool, error) {
			got, _, err := app.Table(p.near).Get(p.ctx, key, stream.After(at))
			return got == n, err
		},
		func(key string, at stream.Position, n int64) (bool, error) {
			got, _, err := app.Table(p.far).Get(p.ctx, key, stream.After(at))
			return got == n, err
		},
		func(key string, at stream.Position, n int64) (bool, error) {
			rows, err := list(app.Table(p.far).All(p.ctx, stream.After(at)), plain)
			return slices.Contains(rows, fmt.Sprint(key, ":", n)), err
		},
		func(key string, at stream.Position, n int64) (bool, error) {
			for e, err := range app.WindowedTable(p.windows).Fetch(p.ctx, key, time.Unix(0, 0), time.Now(), stream.After(at)) {
				n -= e.Value
				if err != nil {
					return false, err
				}
			}
			return n == 0, nil
		},
		func(key string, at stream.Position, n int64) (bool, error) {
			got, _, err := app.VersionedTable(p.versions).Get(p.ctx, key, stream.After(at))
			return got.Value == fmt.Sprint(n), err
		},
		func(key string, at stream.Position, n int64) (bool, error) {
			err := app.Await(p.ctx, at)
			return stored(key, n), err
		},
		func(key string, at stream.Position, n int64) (bool, error) {
			err := w.Await(p.ctx, at)
			return stored(key, n), err
		},
	}
	counts := map[string]int64{}
	var other *running
	for round := range slow.Size(4, 8) {
		switch round % 4 {
		case 1:
			other = p.start(p.plan, nil)
		case 2:
			other.reach(stream.Running)
		case 3:
			other.stop()
		}
		for i, read := range reads {
			key := fmt.Sprint("key", (round+i)%5)
			counts[key]++
			at := p.write(key, fmt.Sprint(counts[key]))
			if ok, err := read(key, at, counts[key]); !ok || err != nil {
				t.Fatalf("round %d, read %d: record %d of %s is missing after %s: %v", round, i, counts[key], key, at, err)
			}
		}
	}
}

// The answer of a foreign-key join returns to the sub-topology that has read the record, and ordered operators hold records back.
func TestAfterFollowsAForeignKeyJoin(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	p := newPositioned(t)
	cities := topology.NewTopic(p.topic("cities", positionedPartitions), serde.String, serde.String)
	top := topology.New()
	joined := top.From(p.in).ToTable("people").LeftJoinForeign("homes", top.From(cities).ToTable("towns"), strings.ToLower,
		func(city, _ string, _ bool) string { return city }).Stream().ToTable("joined")
	built, err := top.Build()
	if err != nil {
		t.Fatal(err)
	}
	app := p.start(built, func(c *stream.Config) { c.OrderDelay = time.Millisecond })
	app.reach(stream.Running)
	for _, city := range []string{"Oslo", "Rome"} {
		if got, _, err := app.Table(joined).Get(p.ctx, "ada", stream.After(p.write("ada", city))); got != city || err != nil {
			t.Fatalf("got %q, %v, want %s", got, err, city)
		}
	}
}

func TestAfterWaitsUntilTheStoreHasTheCommit(t *testing.T) {
	t.Parallel()
	p := newPositioned(t)
	top := topology.New()
	counts := top.From(p.in).GroupByKey().Count("counts")
	built, err := top.Build()
	if err != nil {
		t.Fatal(err)
	}
	app := p.start(built, nil)
	app.reach(stream.Running)
	first := p.write("a", "")
	p.expect(app, counts, "a", first, 1)

	second := first
	release := make(chan struct{})
	second.Offset++
	released := sync.OnceFunc(func() { close(release) })
	defer released()
	partition := client.Partition{Topic: first.Topic, Partition: first.Partition}
	app.atStep.Store(new(func(step string) {
		if step != "before store apply" {
			return
		}
		if offsets, _ := p.client.CommittedOffsets(p.ctx, p.prefix+"app", []client.Partition{partition}); offsets[partition].Offset == second.Offset {
			<-release
		}
	}))
	if err := app.Await(p.ctx, p.write("a", "")); err != nil {
		t.Fatal(err)
	}
	short, cancel := context.WithTimeout(p.ctx, 400*time.Millisecond)
	defer cancel()
	if n, _, err := app.Table(counts).Get(short, "a", stream.After(second)); !errors.Is(err, context.DeadlineExceeded) {
		t.Fatalf("the transaction has ended, but the store lacks it: got %d, %v", n, err)
	}
	p.expect(app, counts, "a", first, 1)
	released()
	p.expect(app, counts, "a", second, 2)
}

// The process that is cut off still answers at its query port, from stores that no longer change.
func TestAfterIgnoresAnOwnerThatHasLostItsTask(t *testing.T) {
	slow.Test(t)
	t.Parallel()
	p := newPositioned(t)
	quick := func(c *stream.Config) {
		c.SessionTimeout = 6 * time.Second
		c.TransactionTimeout = 6 * time.Second
	}
	zombie, app := p.start(p.plan, quick), p.start(p.plan, quick)
	var key string
	await.True(t, "the other process has a key", func() bool {
		for _, key = range tenWords {
			if _, _, err := zombie.Table(p.near).Get(p.ctx, key, stream.Here()); err == nil {
				_, _, here := app.Table(p.near).Get(p.ctx, key, stream.Here())
				_, _, there := app.Table(p.near).Get(p.ctx, key)
				return here != nil && there == nil
			}
		}
		return false
	})
	p.expect(app, p.near, key, p.write(key, ""), 1)
	zombie.cutOff()
	defer zombie.kill()
	at := p.write(key, "")
	p.expect(app, p.near, key, at, 2)
	p.expect(app, p.far, key, at, 2)
}

func TestPositionBehindOpenAndAbortedTransactions(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	p := newPositioned(t)
	app := p.start(p.plan, nil)
	app.reach(stream.Running)
	producer, err := p.client.NewProducer(p.ctx, client.ProducerConfig{TransactionalID: p.prefix + "writer", TransactionTimeout: await.Timeout})
	if err != nil {
		t.Fatal(err)
	}
	defer producer.Close()
	to, err := producer.Topic(p.ctx, p.in.Name)
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(to.AppendByKey(time.Now().UnixMilli(), []byte("a"), []byte("aborted"), nil), producer.Flush(p.ctx)); err != nil {
		t.Fatal(err)
	}
	at := p.write("a", "")
	short, cancel := context.WithTimeout(p.ctx, 200*time.Millisecond)
	defer cancel()
	if err := app.Await(short, at); !errors.Is(err, context.DeadlineExceeded) {
		t.Fatalf("behind an open transaction: got %v", err)
	}
	if err := producer.EndTransaction(p.ctx, false); err != nil {
		t.Fatal(err)
	}
	p.expect(app, p.far, "a", at, 1)
	p.expect(app, p.far, "a", p.end("a"), 1) // behind the marker
}

func TestInvalidPositions(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	p := newPositioned(t)
	w := p.waiter(nil)
	good := p.write("a", "")
	if err := w.Await(p.ctx, good); !errors.Is(err, stream.ErrNoApp) {
		t.Errorf("before the first start: got %v", err)
	}
	app := p.start(p.plan, nil)
	app.reach(stream.Running)
	for at, want := range map[stream.Position]string{
		{Topic: "unknown"}:                   "does not read",
		{Topic: p.topic("unread", 1)}:        "does not read",
		{Offset: 1}:                          "does not read",
		{Topic: p.in.Name, Partition: 2}:     "no partition 2",
		{Topic: p.in.Name, Partition: -1}:    "no partition -1",
		{Topic: p.in.Name, Offset: 2}:        "no offset 2",
		{Topic: p.in.Name, Offset: -1 << 63}: "no offset",
	} {
		_, _, getErr := app.Table(p.near).Get(p.ctx, "a", stream.After(at))
		_, rangeErr := list(app.Table(p.far).All(p.ctx, stream.After(at)), plain)
		for i, err := range []error{getErr, rangeErr, app.Await(p.ctx, at), w.Await(p.ctx, good, at)} {
			if !errors.Is(err, stream.ErrInvalidPosition) || !strings.Contains(err.Error(), want) {
				t.Errorf("%v, call %d: got %v, want %q", at, i, err, want)
			}
		}
	}
	p.expect(app, p.far, "a", good, 1)
	app.Pause()
	p.write("a", "")
	p.expect(app, p.far, "a", stream.Position{}, 1)
	app.stopped()
	if err := w.Await(p.ctx, good, stream.Position{}); err != nil {
		t.Errorf("a position that a stopped app has processed: %v", err)
	}
}

// countedConn counts requests.
type countedConn struct {
	net.Conn
	writes *atomic.Int64
}

func (c countedConn) Write(b []byte) (int, error) {
	c.writes.Add(1)
	return c.Conn.Write(b)
}

func TestWaitersShareTheirRequests(t *testing.T) {
	t.Parallel()
	p := newPositioned(t)
	app := p.start(p.plan, nil)
	app.reach(stream.Running)
	var requests atomic.Int64
	w := p.waiter(func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := new(net.Dialer).DialContext(ctx, network, address)
		return countedConn{conn, &requests}, err
	})
	const waiters = 2000
	at := p.write("a", "")
	began := time.Now()
	var waiting sync.WaitGroup
	for range waiters {
		waiting.Go(func() {
			if err := w.Await(p.ctx, at); err != nil {
				t.Error(err)
			}
		})
	}
	waiting.Wait()
	// Polls have five requests, and are at least 2 ms apart.
	together, allowed := requests.Swap(0), 100+5*time.Since(began).Milliseconds()/2
	app.stopped()
	p.write("a", "") // which the app will never process
	for range waiters {
		if err := w.Await(p.ctx, at); err != nil {
			t.Fatal(err)
		}
	}
	t.Logf("%d waiters sent %d requests, and %d for an old position", waiters, together, requests.Load())
	if together > allowed || requests.Load() > 20+10*int64(time.Since(began).Seconds()) {
		t.Error("these are too many requests")
	}
}
