package task

import (
	"slices"

	"github.com/leatlog/leat/internal/state/changelog"
)

// prefetchRecords is how many records are announced to the stores in advance. That is enough to keep a disk busy, and their
// rows need only about a megabyte of the page cache.
const prefetchRecords = 256

// prefetcher announces the keys of upcoming records to a task's stores, so that their disk reads overlap.
//
// It doesn't ask the operators which rows they will need. Tables, lookups and aggregates all store their rows under the
// record's key, which a window store prefixes with its recent windows. Announcing a key that a store lacks costs almost nothing.
type prefetcher struct {
	stores []changelog.Prefetcher
	keys   [][]byte
}

func newPrefetcher(cfg *Config) prefetcher {
	var p prefetcher
	for i := range cfg.Sub.Stores {
		if store, ok := cfg.Stores[i].(changelog.Prefetcher); ok {
			p.stores = append(p.stores, store)
		}
	}
	return p
}

func (p *prefetcher) isWanted() bool {
	return slices.ContainsFunc(p.stores, changelog.Prefetcher.WantsPrefetch)
}

// announce is called before an input's head is processed.
func (p *prefetcher) announce(in input) {
	p.keys = in.appendUpcoming(p.keys[:0])
	if len(p.keys) == 0 {
		return
	}
	for _, store := range p.stores {
		if store.WantsPrefetch() {
			store.Prefetch(p.keys)
		}
	}
	clear(p.keys) // lets the garbage collector free the records
}

// appendUpcoming implements input for the kinds that offer their records in offset order.
func (p *partition) appendUpcoming(keys [][]byte) [][]byte { return p.buffer.appendUpcoming(keys) }

func (b *fetchBuffer) appendUpcoming(keys [][]byte) [][]byte {
	upcoming := b.first(prefetchRecords)
	announced := len(recordsBefore(upcoming, b.announcedUntil))
	for _, r := range upcoming[announced:] {
		keys = append(keys, r.Key)
		b.announcedUntil = r.Offset + 1
	}
	return keys
}

// appendUpcoming implements input for the kinds that sort. It follows the head's chain, whose records will run in order.
// If the input is nearly sorted, few records wait, so the unread ones are included too.
func (q *sortedQueue) appendUpcoming(keys [][]byte) [][]byte {
	keys = q.unread.appendUpcoming(keys)
	if q.waiting.isEmpty() {
		return keys
	}
	return q.waiting.chains[0].appendUpcoming(keys)
}

// appendUpcoming appends the keys of the head and the records that follow it, unless the head has been announced.
func (c *chain) appendUpcoming(keys [][]byte) [][]byte {
	if c.next <= c.announced {
		return keys
	}
	keys = append(keys, c.head.record[0].Key)
	ahead := chain{packed: c.packed, next: c.next}
	for n := 1; n < prefetchRecords && ahead.hasMore(); n++ {
		if err := ahead.advance(); err != nil {
			break // the sorter will report the error when it reaches this entry
		}
		if !ahead.head.isBlock {
			keys = append(keys, ahead.head.record[0].Key)
		}
	}
	c.announced = ahead.next
	return keys
}
