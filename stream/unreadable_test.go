package stream_test

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/internal/health/status"
	"github.com/leatlog/leat/stream/internal/lifecycle/plantopic"
	"github.com/leatlog/leat/stream/report"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// spoiler is a network that damages answers with the word "spoiled" in them.
type spoiler struct{ left atomic.Int64 }

func (s *spoiler) dial(ctx context.Context, network, address string) (net.Conn, error) {
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", address)
	return &spoiledConn{Conn: conn, spoiler: s}, err
}

type spoiledConn struct {
	net.Conn
	spoiler *spoiler
	answer  []byte // what was not read yet
}

func (c *spoiledConn) Read(b []byte) (int, error) {
	if len(c.answer) == 0 {
		size := make([]byte, 4)
		if _, err := io.ReadFull(c.Conn, size); err != nil {
			return 0, err
		}
		c.answer = append(size, make([]byte, binary.BigEndian.Uint32(size))...)
		if _, err := io.ReadFull(c.Conn, c.answer[4:]); err != nil {
			return 0, err
		}
		if at := bytes.Index(c.answer, []byte("spoiled")); at > 0 && c.spoiler.left.Add(-1) >= 0 {
			c.answer[at] ^= 1
		}
	}
	n := copy(b, c.answer)
	c.answer = c.answer[n:]
	return n, nil
}

// awaitDamage waits until the app reports a batch, and returns the arguments of the command that it suggests to skip it.
func awaitDamage(t *testing.T, app *running) (id string, skip plantopic.Skip) {
	t.Helper()
	var detail string
	await.True(t, "the app reports the batch", func() bool {
		for _, p := range app.Health().Problems {
			if p.Kind == status.UnreadableBatch {
				detail = p.Detail
			}
		}
		return detail != ""
	})
	repair, command, _ := strings.Cut(detail, "leat app skip ")
	_, err := fmt.Sscanf(command, "%s %s %d %d-%d", &id, &skip.Topic, &skip.Partition, &skip.First, &skip.Last)
	if err != nil || !strings.Contains(repair, fmt.Sprintf("leat partition verify %s %d", skip.Topic, skip.Partition)) {
		t.Fatalf("the advice is %q: %v", detail, err)
	}
	return id, skip
}

func (c *cluster) skip(id string, skip plantopic.Skip) {
	c.t.Helper()
	if err := plantopic.WriteSkip(c.t.Context(), c.client, id, skip, time.Now()); err != nil {
		c.t.Fatal(err)
	}
}

// No error policy drops a batch that cannot be read. The task waits for a repair or for an operator.
func TestUnreadableBatches(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	for _, name := range []string{"skip", "dead letter", "fail", "operator"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := newCluster(t)
			in, out := c.topic("in", 1), c.topic("out", 1)
			policy := map[string]topology.ErrorPolicy{
				"skip": topology.Skip(), "dead letter": topology.DeadLetter(c.topic("letters", 1)), "fail": topology.Fail(), "operator": topology.Fail(),
			}[name]
			for _, batch := range []string{"before", "spoiled", "after"} {
				c.produce(in, plan.Record{Timestamp: 1, Value: []byte(batch + " 0")}, plan.Record{Timestamp: 1, Value: []byte(batch + " 1")})
			}
			top := topology.New()
			top.From(topology.NewTopic(in, serde.String, serde.String), topology.OnError(policy)).To(topology.NewTopic(out, serde.String, serde.String))
			network := &spoiler{}
			network.left.Store(1 << 40)
			app := c.start(build(t, top), func(cfg *stream.Config) {
				cfg.Dialer = network.dial
				cfg.RestartTask = stream.RestartFor(0)
			})
			id, skip := awaitDamage(t, app)
			if skip != (plantopic.Skip{Topic: in, First: 2, Last: 3}) {
				t.Fatalf("the app suggests to skip %+v", skip)
			}
			want, problems := "before 0,before 1,spoiled 0,spoiled 1,after 0,after 1", ""
			if name == "operator" {
				want, problems = "before 0,before 1,after 0,after 1", status.LostRecords+" 2"
				c.skip(id, skip)
			} else {
				network.left.Store(0)
			}
			var got []string
			c.reader(out).until("the last record", func(r plan.Record) bool {
				got = append(got, string(r.Value))
				return string(r.Value) == "after 1"
			})
			if strings.Join(got, ",") != want {
				t.Errorf("got %q, want %q", got, want)
			}
			await.True(t, "the wait is no longer a problem", func() bool {
				var now string
				for _, p := range app.Health().Problems {
					now += fmt.Sprint(p.Kind, " ", p.Count)
				}
				return now == problems
			})
			app.stopped()
		})
	}
}

// A task does not run with a part of its state, unless an operator has allowed that.
func TestUnreadableChangelog(t *testing.T) {
	slow.Test(t)
	t.Parallel()
	c := newCluster(t)
	in, out := c.topic("in", 1), c.topic("out", 1)
	network := &spoiler{}
	start := func() *running {
		top := topology.New()
		joined := top.From(topology.NewTopic(in, serde.String, serde.String)).GroupByKey().Reduce("joined", func(a, b string) string { return a + " " + b })
		joined.To(topology.NewTopic(out, serde.String, serde.String))
		return c.start(build(t, top), func(cfg *stream.Config) {
			cfg.Dialer = network.dial
			cfg.AcceptLostRecords = true
		})
	}
	app := start()
	r := c.reader(out)
	for _, v := range []string{"before", "spoiled", "after"} {
		c.produce(in, plan.Record{Timestamp: 1, Key: []byte(v), Value: []byte(v)})
		r.until(v, func(plan.Record) bool { return true })
	}
	app.stopped()
	network.left.Store(1 << 40)
	app = start()
	c.skip(awaitDamage(t, app))
	for _, value := range []string{"the skip", "the restart"} {
		c.produce(in, plan.Record{Timestamp: 1, Key: []byte("after"), Value: []byte(value)})
		r.until("the result with the readable state", func(r plan.Record) bool {
			return strings.HasPrefix(string(r.Value), "after ") && strings.HasSuffix(string(r.Value), value)
		})
		app.stopped()
		app = start()
	}
	app.stopped()
}

// Without the batch, a view would show old values and deleted keys.
func TestViewDoesNotOpenWithoutABatch(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	name := c.topic("rows", 1)
	c.produce(name, plan.Record{Timestamp: 1, Key: []byte("k"), Value: []byte("spoiled")})
	network := &spoiler{}
	config := c.config()
	network.left.Store(1 << 40)
	config.Dialer = network.dial
	view, err := stream.OpenTopicView(t.Context(), config, topology.NewTopic(name, serde.String, serde.String))
	if err == nil {
		view.Close()
	}
	if _, ok := errors.AsType[*report.UnreadableError](err); !ok || !strings.Contains(err.Error(), "leat partition verify "+name+" 0") {
		t.Errorf("got %v", err)
	}
}

// The topic of a sink and a global table follow the same rule as a source.
func TestUnreadableBatchOfASinkAndAGlobalTable(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	for _, reader := range []string{"sink", "global table"} {
		t.Run(reader, func(t *testing.T) {
			t.Parallel()
			c := newCluster(t)
			in, rows := c.topic("in", 1), c.topic("rows", 1)
			c.produce(in, plan.Record{Timestamp: 1, Key: []byte("k"), Value: []byte("SPOILED")})
			var target slowTarget
			top := topology.New()
			values := top.From(topology.NewTopic(in, serde.String, serde.String))
			if reader == "sink" {
				values = values.MapValues(strings.ToLower)
			} else {
				c.produce(rows, plan.Record{Timestamp: 1, Key: []byte("k"), Value: []byte("spoiled")})
				table := top.Global(topology.NewTopic(rows, serde.String, serde.String))
				values = values.LeftJoinGlobal(table, func(string) string { return "k" }, func(v, _ string, _ bool) string { return v })
			}
			values.ToSink("db", &target, topology.OnError(topology.Skip()))
			network := &spoiler{}
			network.left.Store(1 << 40)
			app := c.start(build(t, top), func(cfg *stream.Config) {
				cfg.Dialer = network.dial
				cfg.AcceptLostRecords = true
			})
			id, skip := awaitDamage(t, app)
			c.produce(in, plan.Record{Timestamp: 1, Key: []byte("k"), Value: []byte("after")})
			if target.add(0, 0) > 0 {
				t.Error("the reader has not waited")
			}
			c.skip(id, skip)
			await.True(t, "the reader continues", func() bool { return target.add(0, 0) > 0 })
			app.stopped()
		})
	}
}
