package client

import (
	"context"
	"fmt"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/internal/wake"
)

// fetchConnection is one fetcher's connection to one broker. It is not safe for concurrent use.
//
// A broker answers a connection's requests in order, and a kgo client sends all fetches for a broker over one
// connection. If fetchers shared a kgo client, an idle global table's long poll would delay every task's fetch by
// MaxWait. So each fetcher has its own kgo client for each broker.
type fetchConnection struct {
	client *Client
	broker int32
	// shared makes fetches use the Client's connection instead. Short reads don't justify opening a new one.
	shared bool

	address string
	kgo     kgoClient // nil until it is needed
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
	if wake.IsClosed(c.closed) {
		return nil, ErrClosed
	}
	if n.shared {
		return c.Broker(n.broker), nil
	}
	address := c.metadata.address(n.broker)
	if address == "" {
		return nil, fmt.Errorf("client: the metadata has no address for broker %d", n.broker)
	}
	if n.kgo == nil || n.address != address {
		n.close()
		options := append(kgoOptions(c), kgo.SeedBrokers(address), kgo.DisableClientMetrics())
		k, err := kgo.NewClient(options...)
		if err != nil {
			return nil, fmt.Errorf("client: broker %d: %w", n.broker, err)
		}
		n.kgo = k
		n.address = address
	}
	return kgoOf(n.kgo).SeedBrokers()[0], nil
}

// end releases a session on the broker, if there is one. If that fails, the broker evicts the session when it needs the room.
func (n *fetchConnection) end(ctx context.Context, s *fetchSession) {
	if s.id == 0 {
		return
	}
	req := kmsg.NewPtrFetchRequest()
	req.SessionID = s.id
	req.SessionEpoch = noEpoch
	if _, err := n.fetch(ctx, req); err != nil {
		n.client.log.Debug().Err(err).Int32("broker", n.broker).Msg("fetch: cannot close the session")
	}
}

// close closes the connection. The next fetch opens another one.
func (n *fetchConnection) close() {
	if n.kgo != nil {
		n.kgo.Close()
		n.kgo = nil
	}
}
