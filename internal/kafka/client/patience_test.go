package client_test

import (
	"context"
	"net"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/testenv/slow"
)

// While brokers are down, they refuse connections or do not answer. The latter is a timeout, but not that of the
// caller. Both ended apps in the past.
func TestRequestsAreMadeAgainWhileBrokersAreAway(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	topic := newTopic(t, connect(t, nil), 1, nil)
	for _, ask := range []struct {
		name string
		do   func(ctx context.Context, c *client.Client) error
	}{
		{"offsets of a group", func(ctx context.Context, c *client.Client) error {
			_, err := c.CommittedOffsets(ctx, uniqueName("group"), []client.Partition{{Topic: topic}})
			return err
		}},
		{"ends of a partition", func(ctx context.Context, c *client.Client) error {
			_, err := c.ListOffset(ctx, client.Partition{Topic: topic}, client.LatestOffset)
			return err
		}},
		{"topics", func(ctx context.Context, c *client.Client) error {
			_, err := c.Topics(ctx, topic)
			return err
		}},
		{"producer", func(ctx context.Context, c *client.Client) error {
			p, err := c.NewProducer(ctx, client.ProducerConfig{})
			if err == nil {
				p.Close()
			}
			return err
		}},
		{"any broker", func(ctx context.Context, c *client.Client) error { return c.Reach(ctx) }},
	} {
		for _, away := range []error{syscall.ECONNREFUSED, context.DeadlineExceeded} {
			t.Run(ask.name+", "+away.Error(), func(t *testing.T) {
				t.Parallel()
				var dials atomic.Int64
				c := connect(t, func(cfg *client.Config) {
					cfg.Dialer = func(ctx context.Context, network, address string) (net.Conn, error) {
						if dials.Add(1) <= 3 {
							return nil, &net.OpError{Op: "dial", Net: network, Err: away}
						}
						return new(net.Dialer).DialContext(ctx, network, address)
					}
				})
				if err := ask.do(t.Context(), c); err != nil {
					t.Error(err)
				}
				if dials.Load() <= 3 {
					t.Errorf("%d dials: the test shows nothing", dials.Load())
				}
			})
		}
	}
}

// Before Outlast, a request fails after Config.RetryTimeout with its last error. Afterwards it fails only when
// its context ends.
func TestPatienceEnds(t *testing.T) {
	t.Parallel()
	c, err := client.New(client.Config{Bootstrap: []string{"127.0.0.1:1"}, RetryTimeout: 100 * time.Millisecond})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if err := c.Reach(t.Context()); err == nil || !strings.Contains(err.Error(), "no broker answers at [127.0.0.1:1]") {
		t.Errorf("before: %v", err)
	}
	c.Outlast()
	ctx, cancel := context.WithTimeout(t.Context(), 500*time.Millisecond)
	defer cancel()
	if _, err := c.Topics(ctx, "any"); err == nil || ctx.Err() == nil {
		t.Errorf("after: %v, and the context's error is %v", err, ctx.Err())
	}
}
