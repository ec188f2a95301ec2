package client

import (
	"context"
	"fmt"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// fetchConnection is the connection of one fetcher to one broker. It is not safe for concurrent use.
//
// A broker answers the requests of a connection in order, and kgo sends all fetches for a broker over the same one. There, each fetch
// of the tasks would wait behind that of a quiet global table, for the whole MaxWait. So each fetcher has a kgo client for each broker.
type fetchConnection struct {
	client *Client
	broker int32
	// shared selects the connection of the client after all. A new one would cost more than a short read.
	shared bool

	address string
	kgo     *kgo.Client // nil until it is needed
}

// fetch sends a request once.
func (n *fetchConnection) fetch(ctx context.Context, req *kmsg.FetchRequest) (*kmsg.FetchResponse, error) {
	to, err := n.requestor()
	if err != nil {
		return nil, err
	}
	resp, err := req.RequestWith(ctx, to)
	return resp, n.client.closedOr(err)
}

func (n *fetchConnection) requestor() (_ kmsg.Requestor, err error) {
	c := n.client
	select {
	case <-c.closed:
		return nil, ErrClosed
	default:
	}
	if n.shared {
		return c.Broker(n.broker), nil
	}
	address := c.metadata.address(n.broker)
	if address == "" {
		return nil, fmt.Errorf("client: the metadata has no address of broker %d", n.broker)
	}
	if n.kgo == nil || n.address != address {
		n.close()
		options := append(c.options(), kgo.SeedBrokers(address), kgo.DisableClientMetrics())
		n.kgo, err = kgo.NewClient(options...)
		if err != nil {
			return nil, fmt.Errorf("client: broker %d: %w", n.broker, err)
		}
		n.address = address
	}
	return n.kgo.SeedBrokers()[0], nil
}

// close closes the connection. The next fetch opens another one.
func (n *fetchConnection) close() {
	if n.kgo != nil {
		n.kgo.Close()
		n.kgo = nil
	}
}
