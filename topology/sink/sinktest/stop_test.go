package sinktest_test

import (
	"context"
	"encoding/binary"
	"net"
	"slices"
	"sync/atomic"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/topology/sink"
)

// offsetOutage makes requests for committed offsets fail while it is active.
type offsetOutage struct {
	active   atomic.Bool
	failures atomic.Int32
}

type outageConn struct {
	net.Conn
	outage *offsetOutage
}

func (c outageConn) Write(request []byte) (int, error) {
	isOffsetFetch := len(request) >= 6 && kmsg.Key(binary.BigEndian.Uint16(request[4:])) == kmsg.OffsetFetch
	if isOffsetFetch && c.outage.active.Load() {
		c.outage.failures.Add(1)
		return 0, net.ErrClosed
	}
	return c.Conn.Write(request)
}

// The target stores half a batch and rejects the rest, so the sink reads its checkpoint again. If the app stops at that
// moment, its last commit must not replace the checkpoint that it couldn't read.
func TestStopWhileTheSinkReadsItsCheckpoint(t *testing.T) {
	slow.Extra(t)
	r := newRig(t)
	var outage offsetOutage
	dial := r.config.Dialer
	r.config.Dialer = func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := dial(ctx, network, address)
		return outageConn{conn, &outage}, err
	}
	to := &target{Fail: func(b batch) error {
		if slices.ContainsFunc(b.Records, func(record sink.Record[string, string]) bool { return record.Value == "X" }) {
			outage.active.Store(true)
			return sink.ErrRejected
		}
		return nil
	}}
	r.send("abXc")
	r.start(to)
	await.True(t, "the sink retries reading its checkpoint", func() bool { return outage.failures.Load() >= 3 })
	r.must(r.stop())

	outage.active.Store(false)
	to.Fail = nil
	r.start(to)
	r.expect(to, "abXc")
}
