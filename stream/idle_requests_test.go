package stream_test

import (
	"context"
	"encoding/binary"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// keyedConn counts requests by their key. The client writes each request with one call.
type keyedConn struct {
	net.Conn
	requests *[kmsg.MaxKey + 1]atomic.Int64
}

func (c keyedConn) Write(b []byte) (int, error) {
	c.requests[binary.BigEndian.Uint16(b[4:])].Add(1)
	return c.Conn.Write(b)
}

// Three sub-topologies and the lag need to know how far the app is. Together they ask twice a second.
func TestIdleAppSharesItsSnapshots(t *testing.T) {
	slow.Test(t)
	t.Parallel()
	c := newCluster(t)
	top := topology.New()
	in := top.From(topology.NewTopic(c.topic("in", 2), serde.String, serde.String))
	for _, name := range []string{"a", "b", "c"} {
		in.Repartition(name).GroupByKey().Window(topology.Tumbling(time.Hour)).Count(name + "-count")
	}
	var requests [kmsg.MaxKey + 1]atomic.Int64
	app := c.start(must(top.Build())(t), func(cfg *stream.Config) {
		cfg.Dialer = func(ctx context.Context, network, address string) (net.Conn, error) {
			conn, err := new(net.Dialer).DialContext(ctx, network, address)
			return keyedConn{conn, &requests}, err
		}
	})
	app.reach(stream.Running)
	fetches := &requests[kmsg.OffsetFetch]
	count := func(n int64) {
		for key := range requests {
			requests[key].Store(0)
		}
		await.True(t, "further snapshots", func() bool { return fetches.Load() >= n })
	}
	count(5) // until the start is over
	began := time.Now()
	count(12)
	seconds := time.Since(began).Seconds()
	for key, most := range map[kmsg.Key]float64{kmsg.OffsetFetch: 2.5, kmsg.ListOffsets: 3.5, kmsg.Metadata: 3.5} {
		rate := float64(requests[key].Load()) / seconds
		if t.Logf("%s: %.1f requests per second", key.Name(), rate); rate > most {
			t.Errorf("want at most %.1f", most)
		}
	}
}
