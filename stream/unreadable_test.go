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
	"sync"
	"sync/atomic"
	"testing"

	"github.com/leatlog/leat/internal/app/plan"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream"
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

// A batch of a source cannot be read: the policy of the source decides, and what is left out is
// reported with its offsets. A batch that was damaged on its way is read again.
func TestUnreadableBatches(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	for _, test := range []struct {
		name    string
		policy  topology.ErrorPolicy
		damaged int64 // answers
		lost    bool
	}{
		{"skip", topology.Skip(), 1 << 40, true},
		{"dead letter", topology.DeadLetter(c.topic("letters", 1)), 1 << 40, true},
		{"fail", topology.Fail(), 1 << 40, true},
		{"on its way", topology.Fail(), 2, false},
	} {
		t.Run(test.name, func(t *testing.T) {
			t.Parallel()
			c := &cluster{t: t, addr: c.addr, client: c.client, prefix: c.prefix + strings.ReplaceAll(test.name, " ", "-") + "-", guarantee: c.guarantee}
			in, out := c.topic("in", 1), c.topic("out", 1)
			for _, batch := range []string{"before", "spoiled", "after"} {
				var records []plan.Record
				for i := range 3 {
					records = append(records, plan.Record{Timestamp: 1, Value: fmt.Appendf(nil, "%s %d", batch, i)})
				}
				c.produce(in, records...)
			}
			top := topology.New()
			top.From(topology.NewTopic(in, serde.String, serde.String), topology.OnError(test.policy)).To(topology.NewTopic(out, serde.String, serde.String))
			p, err := top.Build()
			if err != nil {
				t.Fatal(err)
			}
			network := &spoiler{}
			network.left.Store(test.damaged)
			var mu sync.Mutex
			var told []error
			app := c.start(p, func(cfg *stream.Config) {
				cfg.Dialer, cfg.RestartTask = network.dial, stream.RestartFor(0)
				cfg.OnError = func(err error) {
					mu.Lock()
					defer mu.Unlock()
					told = append(told, err)
				}
			})
			if test.lost && test.policy == topology.Fail() {
				err := app.wait()
				var failed *plan.OperatorError
				if !errors.As(err, &failed) || failed.Topic != in || failed.Offset != 3 || !strings.Contains(err.Error(), "offsets 3 to 5") {
					t.Fatalf("the app ended with %v", err)
				}
				return
			}
			var got []string
			c.reader(out).until("the last record", func(r plan.Record) bool {
				got = append(got, string(r.Value))
				return string(r.Value) == "after 2"
			})
			app.stopped()
			want := []string{"before 0", "before 1", "before 2", "spoiled 0", "spoiled 1", "spoiled 2", "after 0", "after 1", "after 2"}
			if test.lost {
				want = append(want[:3:3], want[6:]...)
			}
			if strings.Join(got, ",") != strings.Join(want, ",") {
				t.Errorf("got %q, want %q", got, want)
			}
			mu.Lock()
			defer mu.Unlock()
			var unreadable *client.UnreadableError
			if test.lost != errors.As(errors.Join(told...), &unreadable) {
				t.Fatalf("told of %v", told)
			}
			if test.lost && (unreadable.Topic != in || unreadable.Partition != 0 || unreadable.First != 3 || unreadable.Last != 5) {
				t.Errorf("told of %v", unreadable)
			}
		})
	}
}

// A changelog cannot be read: the task does not run with a part of its state, however often it
// starts again, and does when the changelog is well.
func TestUnreadableChangelog(t *testing.T) {
	slow.Test(t)
	t.Parallel()
	c := newCluster(t)
	in, out := c.topic("in", 1), c.topic("out", 1)
	start := func(change func(*stream.Config)) *running {
		top := topology.New()
		joined := top.From(topology.NewTopic(in, serde.String, serde.String)).GroupByKey().Reduce("joined", func(a, b string) string { return a + " " + b })
		joined.To(topology.NewTopic(out, serde.String, serde.String))
		return c.start(build(t, top), change)
	}
	app, r := start(nil), c.reader(out)
	for _, v := range []string{"before", "spoiled", "after"} {
		c.produce(in, plan.Record{Timestamp: 1, Key: []byte(v), Value: []byte(v)})
		r.until(v, func(plan.Record) bool { return true })
	}
	app.stopped()
	c.produce(in, plan.Record{Timestamp: 1, Key: []byte("spoiled"), Value: []byte("again")})
	network, failures := &spoiler{}, 0
	network.left.Store(1 << 40)
	app = start(func(cfg *stream.Config) {
		cfg.Dialer = network.dial
		cfg.RestartTask = func(f stream.TaskFailure) bool {
			if failures++; failures == 3 {
				network.left.Store(0)
			}
			return true
		}
	})
	r.until("the result", func(r plan.Record) bool {
		if string(r.Value) != "spoiled again" {
			t.Errorf("the result is %q", r.Value)
		}
		return true
	})
	app.stopped()
	if failures < 3 {
		t.Errorf("the restore has failed %d times", failures)
	}

	// The changelog stays unreadable, also at its end, and the user accepts the loss.
	c.produce(in, plan.Record{Timestamp: 1, Key: []byte("after"), Value: []byte("the loss")})
	network.left.Store(1 << 40)
	var reported atomic.Bool
	app = start(func(cfg *stream.Config) {
		cfg.Dialer, cfg.AcceptLostRecords = network.dial, true
		cfg.OnError = func(err error) {
			if _, ok := errors.AsType[*client.UnreadableError](err); ok {
				reported.Store(true)
			}
		}
	})
	r.until("the result with the readable state", func(r plan.Record) bool { return string(r.Value) == "after the loss" })
	if app.stopped(); !reported.Load() {
		t.Error("the loss was not reported")
	}
}
