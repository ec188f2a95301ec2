package txn

import (
	"math"

	"github.com/leatlog/leat/internal/mutant"
)

// This file keeps producer epochs from overflowing. An epoch has 15 bits, and the second protocol uses one for each
// transaction, so a producer that commits every 100 ms runs out of epochs within an hour.
const (
	// LastUsableEpoch is the largest epoch that a producer can get. After it, the producer gets a new producer id.
	LastUsableEpoch = fencingEpoch - 1
	// fencingEpoch is reserved for the markers that end a transaction of LastUsableEpoch.
	fencingEpoch = math.MaxInt16
)

// nextEpochNeedsNewID reports whether the producer id has no usable epoch after the current one.
func (t *transaction) nextEpochNeedsNewID() bool { return t.epoch >= LastUsableEpoch }

// inFencingEpoch reports whether the producer id has reached fencingEpoch. No transaction may begin in that epoch, so a producer
// that wants to continue needs a new producer id.
func (t *transaction) inFencingEpoch() bool {
	return t.epoch == fencingEpoch && !mutant.Is(mutant.EpochOverflows)
}

// raiseEpoch moves to the next epoch, unless there is none.
func (t *transaction) raiseEpoch() {
	if !t.inFencingEpoch() {
		t.epoch++
	}
}

// replaceID continues with the first epoch of another producer id.
func (t *transaction) replaceID(producerID int64) {
	t.previousID = t.producerID
	t.producerID = producerID
	t.epoch = 0
}

// movesTo reports whether a producer id replaces the present one as soon as the markers are written. The producer received it
// with the answer to its last transaction, so its requests must wait until then, instead of being refused.
func (t *transaction) movesTo(producerID int64) bool {
	return t != nil && t.state.preparing() && t.nextID >= 0 && t.nextID == producerID
}

// follows reports whether the current producer id and epoch came directly after the given ones.
func (t *transaction) follows(producerID int64, epoch int16) bool {
	if t.epoch == 0 {
		return producerID == t.previousID && epoch >= LastUsableEpoch
	}
	return producerID == t.producerID && epoch == t.epoch-1
}

// storedEpoch returns the epoch to use for a stored one. Leat 0.1.0 could store an epoch that had overflowed. Partitions
// refuse markers with a negative epoch, but they accept fencingEpoch.
func storedEpoch(epoch int16) int16 {
	if epoch < 0 && !mutant.Is(mutant.EpochOverflows) {
		return fencingEpoch
	}
	return epoch
}
