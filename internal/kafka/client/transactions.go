package client

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"
)

// transactionFeature is the cluster feature that selects the transaction protocol version (KIP-890, KIP-1022).
const transactionFeature = "transaction.version"

// The API keys that differ between the two transaction protocols, and the highest request versions that still use
// protocol version 1 (KIP-890).
const (
	produceKey         = 0
	addPartitionsKey   = 24
	endTransactionKey  = 26
	transactionOffsets = 28

	produceBeforeV2 = 11
	endBeforeV2     = 4
	offsetsBeforeV2 = 4
)

// TransactionVersion returns the cluster's transaction protocol version, 1 or 2. With version 2, brokers add
// partitions to transactions implicitly and bump the producer epoch after every transaction (KIP-890). It returns
// [ErrNoTransactions] if the cluster doesn't support transactions.
func (c *Client) TransactionVersion(ctx context.Context) (int16, error) {
	req := kmsg.NewPtrApiVersionsRequest()
	req.ClientSoftwareName = "leat"
	req.ClientSoftwareVersion = "1"
	var resp *kmsg.ApiVersionsResponse
	if err := c.patience().retry(ctx, func() (err error) {
		if resp, err = req.RequestWith(ctx, c.kgo); err == nil {
			err = codeError(resp.ErrorCode)
		}
		return c.closedOr(err)
	}); err != nil {
		return 0, fmt.Errorf("client: api versions: %w", err)
	}
	served := make(map[int16]int16, len(resp.ApiKeys))
	for _, k := range resp.ApiKeys {
		served[k.ApiKey] = k.MaxVersion
	}
	for _, key := range []int16{endTransactionKey, transactionOffsets} {
		if _, ok := served[key]; !ok {
			return 0, ErrNoTransactions
		}
	}
	if served[produceKey] > produceBeforeV2 && served[endTransactionKey] > endBeforeV2 && served[transactionOffsets] > offsetsBeforeV2 {
		for _, f := range resp.FinalizedFeatures {
			if f.Name == transactionFeature && f.MaxVersionLevel >= 2 {
				return 2, nil
			}
		}
	}
	if _, ok := served[addPartitionsKey]; !ok {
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
	versions.SetMaxKeyVersion(produceKey, produceBeforeV2)
	versions.SetMaxKeyVersion(endTransactionKey, endBeforeV2)
	versions.SetMaxKeyVersion(transactionOffsets, offsetsBeforeV2)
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
