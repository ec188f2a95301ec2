package symptom

import "time"

// These durations are multiples of the patience. The comments assume the default of 30 seconds.
const (
	// usualTransaction is how long any transaction may stay open: two minutes, which is twice the default timeout of Kafka's clients.
	usualTransaction = 4
	// longestTransaction caps the allowance that is learned from earlier transactions: ten minutes.
	longestTransaction = 20
	// transactionsLast is how long a slow transaction is remembered: two days, which spans the gap between nightly
	// imports.
	transactionsLast = 2 * 24 * 120
)

// transactions tracks the open transactions in an app's inputs, and decides how much extra waiting they justify.
//
// A producer that commits every 45 seconds regularly makes its readers wait that long, and nothing is wrong. Only the
// duration distinguishes such a transaction from a hung one. Work may therefore wait two minutes for a transaction,
// or twice as long as an earlier transaction took.
type transactions struct {
	patience time.Duration
	open     map[inputPartition]openTransaction
	// longest is the duration of the longest finished transaction. endedAt is when a transaction of similar length last
	// ended.
	longest time.Duration
	endedAt time.Time
}

type inputPartition struct {
	topic     string
	partition int
}

type openTransaction struct {
	offset int64
	age    time.Duration
}

// observe records the offsets of the currently open transactions, and returns the extra time to add to the patience.
// The result doesn't shrink when a transaction ends, because its readers need a moment to show progress.
func (t *transactions) observe(now time.Time, elapsed time.Duration, offsets map[inputPartition]int64) time.Duration {
	if now.Sub(t.endedAt) > transactionsLast*t.patience {
		t.longest = 0
	}
	for p, before := range t.open {
		if offset, still := offsets[p]; (!still || offset != before.offset) && 2*before.age > t.longest {
			t.longest = max(t.longest, before.age)
			t.endedAt = now
		}
	}
	open := make(map[inputPartition]openTransaction, len(offsets))
	oldest := time.Duration(0)
	for p, offset := range offsets {
		next := openTransaction{offset: offset}
		if before, known := t.open[p]; known && before.offset == offset {
			next.age = before.age + elapsed
		}
		open[p] = next
		oldest = max(oldest, next.age)
	}
	t.open = open
	learned := min(2*t.longest, longestTransaction*t.patience)
	if t.longest < t.patience/3 { // too short to trust, because an idle app measures offsets only every few seconds
		learned = 0
	}
	return max(learned, min(oldest, usualTransaction*t.patience))
}
