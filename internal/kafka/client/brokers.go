package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// BrokerInfo is a broker of the cluster.
type BrokerInfo struct {
	ID int32
	// Address is the advertised HOST:PORT.
	Address string
	// Rack is "" if the broker has none.
	Rack string
	// Fenced brokers are registered, but down or not ready. Clusters before Kafka 4.0 do not list them.
	Fenced bool
	// Absent is true if the broker didn't answer when [Client.CallRoll] last probed it.
	Absent bool
}

// Brokers lists the cluster's brokers, ordered by ID.
func (c *Client) Brokers(ctx context.Context) ([]BrokerInfo, error) {
	req := kmsg.NewPtrDescribeClusterRequest()
	req.IncludeFencedBrokers = true
	resp, err := c.call(ctx, c.kgo, req)
	var brokers []BrokerInfo
	if err != nil { // Kafka before 2.8 does not support the request
		metadata, olderErr := Admin(c).BrokerMetadata(ctx)
		if olderErr != nil {
			return nil, fmt.Errorf("client: list brokers: %w", c.closedOr(errors.Join(err, olderErr)))
		}
		for _, b := range metadata.Brokers {
			brokers = append(brokers, BrokerInfo{ID: b.NodeID, Address: hostPort(b.Host, b.Port), Rack: textOf(b.Rack)})
		}
	} else {
		for _, b := range resp.Brokers {
			brokers = append(brokers, BrokerInfo{ID: b.NodeID, Address: hostPort(b.Host, b.Port), Rack: textOf(b.Rack), Fenced: b.IsFenced})
		}
	}
	for i := range brokers {
		brokers[i].Absent = !c.Reachable(brokers[i].ID)
	}
	slices.SortFunc(brokers, func(a, b BrokerInfo) int { return cmp.Compare(a.ID, b.ID) })
	return brokers, nil
}
