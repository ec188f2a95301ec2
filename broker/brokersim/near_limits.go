package brokersim

import (
	"math"

	"github.com/leatlog/leat/broker/internal/coordinator/txn"
)

// nearLimits reports whether this run starts its counters close to their limits, as one run in three does. A real cluster needs
// hours or weeks to get there, and a run lasts for minutes.
func (c *Cluster) nearLimits() bool { return c.cfg.Seed%3 == 0 }

// transactionConfig returns the settings of a transaction coordinator.
func (c *Cluster) transactionConfig() txn.Config {
	cfg := txn.DefaultConfig()
	if c.nearLimits() {
		cfg.FirstEpoch = txn.LastUsableEpoch - int16(c.s.Random.IntN(4))
	}
	return cfg
}

// firstProducerID returns the cluster's first producer id. Near the limits, the ids soon need more than 32 bits.
func (c *Cluster) firstProducerID() int64 {
	if c.nearLimits() && c.restored == nil { // a restore chooses the next ID itself
		return math.MaxUint32 - 2
	}
	return 0
}

// firstSequence chooses the sequence number of an idempotent producer's first record in a partition. In a nearLimits
// run, it is close to wrapping around. The broker accepts that as coming from a producer whose state has expired, but
// requires 0 if the partition has never had a record.
func (c *Cluster) firstSequence(producerID int64, tp TopicPartition) int32 {
	seen := c.checks.partition(tp)
	if !c.nearLimits() || len(seen.acked) == 0 {
		return 0
	}
	first := math.MaxInt32 - c.s.Random.Int32N(20)
	seen.firstSequences[producerID] = first
	return first
}

// hasPassedLastEpoch reports whether the transactor has run out of epochs, and has since used a few epochs under its
// new producer ID.
func (t *transactor) hasPassedLastEpoch() bool {
	return t.client.c.nearLimits() && t.epoch >= 3 && t.epoch < txn.LastUsableEpoch/2
}
