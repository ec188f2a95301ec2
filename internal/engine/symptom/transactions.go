package symptom

import "time"

// These are numbers of patiences.
const (
	// usualTransaction is how long any transaction may stay open: two minutes, which is twice the default timeout of Kafka's clients.
	usualTransaction = 4
	// longestTransaction limits what earlier ones can teach: ten minutes.
	longestTransaction = 20
	// transactionsLast is how long that counts: two days, so that an import at night is remembered until the next one.
	transactionsLast = 2 * 24 * 120
)

// transactions watches the open transactions in the inputs of an app, and says how much longer than usual its work may wait.
//
// A producer that commits every 45 seconds lets its readers wait that long, again and again, and nothing is wrong. Only time tells that from a
// transaction that hangs. So work may wait for a transaction for two minutes, or for twice as long as an earlier one has needed to end.
type transactions struct {
	patience time.Duration
	open     map[inputPartition]openTransaction
	// longest is the longest time for which one was open until it ended, and endedAt the last time at which one of about that length did.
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

// observe takes the offsets at which transactions are open after some more time, and returns the time to add to a patience. That does not
// shrink when a transaction ends, because its readers need a moment to show progress.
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
	if t.longest < t.patience/3 { // an app that rests measures its offsets so rarely that any transaction can seem to last that long
		learned = 0
	}
	return max(learned, min(oldest, usualTransaction*t.patience))
}
