package stream_test

import (
	"bytes"
	"context"
	"net"
	"sync/atomic"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/internal/kafka/wire"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream"
)

// laggingConn makes the broker answer the first DescribeConfigs requests as if it did not know the plan topic yet.
type laggingConn struct {
	net.Conn
	asked *atomic.Int32
}

func (c laggingConn) Write(request []byte) (int, error) {
	if wire.PeekKey(request[4:]) == kmsg.DescribeConfigs.Int16() && bytes.Contains(request, []byte("app-plan")) && c.asked.Add(1) <= 2 {
		request = bytes.ReplaceAll(request, []byte("app-plan"), []byte("app-late"))
	}
	return c.Conn.Write(request)
}

// Brokers learn about a new topic at different times. That must not end the first start of an app.
func TestAppStartsWhileABrokerDoesNotKnowItsTopics(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	c := newCluster(t)
	in, out := c.topicWith("lines", 1, nil), c.topicWith("counts", 1, nil)
	var asked atomic.Int32
	app := c.start(wordCount(t, in, out), func(cfg *stream.Config) {
		dial := cfg.Dialer
		cfg.Dialer = func(ctx context.Context, network, address string) (net.Conn, error) {
			conn, err := dial(ctx, network, address)
			if err != nil {
				return nil, err
			}
			return laggingConn{conn, &asked}, nil
		}
	})
	app.reach(stream.Running)
	if asked.Load() < 3 {
		t.Errorf("the app asked %d times for the settings of its plan topic", asked.Load())
	}
}
