package client_test

import (
	"context"
	"errors"
	"net"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/testenv/await"
)

// A leader that has just died refuses connections until there is a new one. In the past this ended apps that
// were opening a store.
func TestOffsetsAreListedThoughTheLeaderRefusesConnections(t *testing.T) {
	t.Parallel()
	topic := newTopic(t, connect(t, nil), 1, nil)
	var dials, refused atomic.Int64
	c := connect(t, func(cfg *client.Config) {
		cfg.Dialer = func(ctx context.Context, network, address string) (net.Conn, error) {
			if n := dials.Add(1); n > 1 && n < 5 { // the first asks who leads
				refused.Add(1)
				return nil, &net.OpError{Op: "dial", Net: network, Err: syscall.ECONNREFUSED}
			}
			return new(net.Dialer).DialContext(ctx, network, address)
		}
	})
	offset, err := c.ListOffset(t.Context(), client.Partition{Topic: topic}, client.LatestOffset)
	if err != nil || offset != 0 {
		t.Errorf("offset %d, %v", offset, err)
	}
	if refused.Load() != 3 {
		t.Errorf("%d connections were refused, not 3: the test shows nothing", refused.Load())
	}
}

func TestOffsetsOfADeletedTopicNeedFewLookups(t *testing.T) {
	t.Parallel()
	const partitions = 32
	w := new(tap)
	c := w.connect(t, nil)
	all, err := c.Partitions(t.Context(), newTopic(t, c, partitions, nil))
	if err != nil {
		t.Fatal(err)
	}
	// kgo remembers the leaders, so that the next request reaches a broker, which refuses each partition.
	if _, err := c.ListOffsets(t.Context(), all, client.LatestOffset, false); err != nil {
		t.Fatal(err)
	}
	if err := connect(t, nil).DeleteTopics(t.Context(), all[0].Topic); err != nil {
		t.Fatal(err)
	}
	var lookups int64
	await.True(t, "the topic is gone", func() bool {
		lookups = w.lookups.Load()
		_, err := c.ListOffsets(t.Context(), all, client.LatestOffset, false)
		return errors.Is(err, client.ErrUnknownTopic)
	})
	if n := w.lookups.Load() - lookups; n >= partitions {
		t.Errorf("%d requests for metadata", n)
	}
}
