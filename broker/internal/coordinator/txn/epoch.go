package txn

import "math"

// This file keeps producer epochs from overflowing. An epoch has 15 bits, and protocol V2 uses up one epoch per
// transaction, so a producer that commits every 100 ms runs out within an hour.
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
func (t *transaction) inFencingEpoch() bool { return t.epoch == fencingEpoch }

// raiseEpoch increments the epoch, unless it is already at the maximum.
func (t *transaction) raiseEpoch() {
	if !t.inFencingEpoch() {
		t.epoch++
	}
}

// replaceID switches to a new producer ID, starting at epoch 0.
func (t *transaction) replaceID(producerID int64) {
	t.previousID = t.producerID
	t.producerID = producerID
	t.epoch = 0
}

// movesTo reports whether producerID will replace the current producer ID once the markers are written. The producer
// has already received the new ID in its EndTxn response, so requests that use it must wait instead of being rejected.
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

// storedEpoch repairs an epoch read from the log. Pre-release versions of Leat could store an epoch that had
// overflowed. Partitions reject markers with a negative epoch, so fencingEpoch is used instead.
func storedEpoch(epoch int16) int16 {
	if epoch < 0 {
		return fencingEpoch
	}
	return epoch
}
