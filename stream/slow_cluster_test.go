package stream_test

import (
	"context"
	"encoding/binary"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// slowOffsets delays each OffsetFetch request, which every complete snapshot needs, while overloaded is set.
type slowOffsets struct {
	net.Conn
	overloaded *atomic.Bool
}

func (c slowOffsets) Write(request []byte) (int, error) {
	fetchesOffsets := len(request) > 6 && kmsg.Key(binary.BigEndian.Uint16(request[4:])) == kmsg.OffsetFetch
	if fetchesOffsets && c.overloaded.Load() {
		time.Sleep(5200 * time.Millisecond)
	}
	return c.Conn.Write(request)
}

func TestWindowsCloseWhenSnapshotsAreSlow(t *testing.T) {
	slow.Test(t)
	t.Parallel()
	c := newCluster(t)
	in, out := c.topic("in", 1), c.topic("out", 1)
	top := topology.New()
	top.From(topology.NewTopic(in, serde.String, serde.String)).
		GroupBy("by-value", func(v string) string { return v }).
		Window(topology.Tumbling(time.Second).Grace(0)).Count("counts", topology.OnWindowClose()).
		DropWindow().To(topology.NewTopic(out, serde.String, serde.Int64))
	var overloaded atomic.Bool
	app := c.start(build(t, top), func(cfg *stream.Config) {
		cfg.SessionTimeout = time.Minute
		cfg.TransactionTimeout = time.Minute
		cfg.Dialer = func(ctx context.Context, network, address string) (net.Conn, error) {
			conn, err := new(net.Dialer).DialContext(ctx, network, address)
			if err != nil {
				return nil, err
			}
			return slowOffsets{conn, &overloaded}, nil
		}
	})
	app.reach(stream.Running)
	overloaded.Store(true)
	defer overloaded.Store(false)
	c.produce(in, plan.Record{Value: []byte("a"), Timestamp: 1000}, plan.Record{Value: []byte("b"), Timestamp: 9000})
	c.reader(out).until("the first window", func(r plan.Record) bool { return string(r.Key) == "a" })
}
