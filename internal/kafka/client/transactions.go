package client

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/leatlog/leat/internal/kafka/metadata"
)

// lastBeforeV2 lists the APIs that differ between the two transaction protocols, with the highest request versions that still
// use protocol version 1 (KIP-890).
var lastBeforeV2 = map[kmsg.Key]int16{kmsg.Produce: 11, kmsg.EndTxn: 4, kmsg.TxnOffsetCommit: 4}

// TransactionVersion returns the cluster's transaction protocol version, 1 or 2. With version 2, brokers add
// partitions to transactions implicitly and bump the producer epoch after every transaction (KIP-890). It returns
// [ErrNoTransactions] if the cluster doesn't support transactions.
func (c *Client) TransactionVersion(ctx context.Context) (int16, error) {
	req := kmsg.NewPtrApiVersionsRequest()
	req.ClientSoftwareName = "leat"
	req.ClientSoftwareVersion = "1"
	resp, err := c.patience().get(ctx, func() (*kmsg.ApiVersionsResponse, error) { return c.call(ctx, c.kgo, req) })
	if err != nil {
		return 0, fmt.Errorf("client: api versions: %w", err)
	}
	served := kversion.FromApiVersionsResponse(resp)
	hasV2 := slices.ContainsFunc(resp.FinalizedFeatures, func(f kmsg.ApiVersionsResponseFinalizedFeature) bool {
		return f.Name == metadata.TransactionFeature && f.MaxVersionLevel >= 2
	})
	for key, last := range lastBeforeV2 {
		highest, isServed := served.LookupMaxKeyVersion(key.Int16())
		if !isServed {
			return 0, ErrNoTransactions
		}
		hasV2 = hasV2 && highest > last
	}
	if hasV2 {
		return 2, nil
	}
	if !served.HasKey(kmsg.AddPartitionsToTxn.Int16()) {
		return 0, ErrNoTransactions
	}
	return 1, nil
}

// transactional returns the kgo client to use for transactions, and the protocol version. Version 1 needs a separate
// client with capped request versions: brokers infer the protocol from the request version, and kgo always picks the
// highest.
func (c *Client) transactional(ctx context.Context) (kgoClient, int16, error) {
	version, err := c.TransactionVersion(ctx)
	if err != nil {
		return nil, 0, err
	}
	if version >= 2 {
		return c.kgo, version, nil
	}
	c.firstMu.Lock()
	defer c.firstMu.Unlock()
	if c.first != nil {
		return c.first, version, nil
	}
	versions := kversion.Tip()
	for key, last := range lastBeforeV2 {
		versions.SetMaxKeyVersion(key.Int16(), last)
	}
	k, err := kgo.NewClient(append(kgoOptions(c), kgo.MaxVersions(versions))...)
	if err != nil {
		return nil, 0, fmt.Errorf("client: %w", err)
	}
	c.first = k
	return k, version, nil
}

// Fence aborts a transactional ID's open transaction and fences its producer. timeout must not exceed the cluster's
// maximum transaction timeout.
func (c *Client) Fence(ctx context.Context, transactionalID string, timeout time.Duration) error {
	p, err := c.NewProducer(ctx, ProducerConfig{TransactionalID: transactionalID, TransactionTimeout: timeout})
	if err == nil {
		p.Close()
	}
	return err
}

func (c *Client) closeFirst() {
	c.firstMu.Lock()
	defer c.firstMu.Unlock()
	if c.first != nil {
		c.first.Close()
	}
}

// ErrNoTransactions means that the cluster does not support transactions.
var ErrNoTransactions = errors.New("client: the cluster does not support transactions")
