package kafkasource

import (
	"context"
	"net"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/topology/source"
	"github.com/leatlog/leat/topology/source/sourcetest"
)

func TestSourceWaitsForProducersToFailOver(t *testing.T) {
	slow.Test(t)
	for name, isSilent := range map[string]bool{"silent": true, "refusing": false} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			const timeout = 2 * time.Second
			nodes := brokertest.StartCluster(t, 3, brokertest.InMemoryDisk())
			var hasFailed atomic.Bool
			addresses := nodes.Addrs()
			dial := func(ctx context.Context, network, address string) (net.Conn, error) {
				if isSilent && hasFailed.Load() && address == addresses[0] {
					return nil, os.ErrDeadlineExceeded
				}
				return new(net.Dialer).DialContext(ctx, network, address)
			}
			u := cluster{address: strings.Join(addresses, ","), reader: []kgo.Opt{kgo.Dialer(dial)}}.create(t, 3)
			var hasWarned atomic.Bool
			run := sourcetest.Start(t, u.source(), nil, func(h *source.Host) {
				h.FailoverTimeout = timeout
				warn := h.Warn
				h.Warn = func(err error) {
					hasWarned.CompareAndSwap(false, err != nil && strings.Contains(err.Error(), "gone silent"))
					warn(err)
				}
			})
			run.Await(caughtUp)

			failedAt := time.Now()
			hasFailed.Store(true)
			nodes.Node(0).Stop()
			u.write(at(1, 0, "a", "1"), at(1, 1, "b", "1"), at(1, 2, "c", "1"))
			run.Await(func(s state) bool { return len(s.Records) == 3 && s.CaughtUp && s.Warning == nil })
			if waited := time.Since(failedAt); waited < timeout || hasWarned.Load() != isSilent {
				t.Errorf("the source has caught up after %v, and its report of a silent broker is %v", waited, hasWarned.Load())
			}
		})
	}
}

func TestRecordsThatAFollowerLacksAreAwaited(t *testing.T) {
	p := newPartition(0, cursor{Offset: 5})
	fetch := func(second int, logEnd int64) {
		t.Helper()
		answer := kmsg.NewFetchResponseTopicPartition()
		answer.HighWatermark = 5
		must(t, p.accept(&answer, end{offset: logEnd, at: morning.Add(time.Duration(second) * time.Second)}, false))
	}
	fetch(0, 5)
	fetch(1, 6)
	fetch(9, 7)
	if !p.readUntil.Equal(morning) {
		t.Errorf("the partition counts as read until %v", p.readUntil)
	}
	fetch(10, 5) // a new leader lacks the records
	if p.readUntil.Sub(morning) != 10*time.Second || !p.hasResumed {
		t.Errorf("the partition counts as read until %v, and hasResumed is %v", p.readUntil, p.hasResumed)
	}
}
