package client_test

import (
	"context"
	"net"
	"sync/atomic"
	"testing"

	"github.com/leatlog/leat/internal/kafka/client"
)

// produceCounter counts the Produce requests of a connection. Their key is 0, and follows the size.
type produceCounter struct {
	net.Conn
	count *atomic.Int32
}

func (c produceCounter) Write(b []byte) (int, error) {
	if len(b) > 6 && b[4] == 0 && b[5] == 0 {
		c.count.Add(1)
	}
	return c.Conn.Write(b)
}

// Each further request makes a commit wait for two more syncs of the broker.
func TestFlushNeedsOneRequestForEachBroker(t *testing.T) {
	t.Parallel()
	var requests atomic.Int32
	c := connect(t, func(cfg *client.Config) {
		cfg.Dialer = func(ctx context.Context, network, address string) (net.Conn, error) {
			conn, err := new(net.Dialer).DialContext(ctx, network, address)
			return produceCounter{conn, &requests}, err
		}
	})
	brokers, err := c.Brokers(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	p, err := c.NewProducer(t.Context(), client.ProducerConfig{})
	if err != nil {
		t.Fatal(err)
	}
	defer p.Close()
	to, err := p.Topic(t.Context(), newTopic(t, c, 8, nil))
	if err != nil {
		t.Fatal(err)
	}
	for range 2 { // the first round waits for the leaders
		requests.Store(0)
		for n := range to.Partitions() {
			if err := to.Append(n, 0, nil, []byte("value"), nil); err != nil {
				t.Fatal(err)
			}
		}
		if err := p.Flush(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	if n := int(requests.Load()); n < 1 || n > len(brokers) {
		t.Errorf("the flush has sent %d requests to %d brokers", n, len(brokers))
	}
}
