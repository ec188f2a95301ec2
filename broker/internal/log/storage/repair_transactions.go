package storage

import (
	"slices"

	"github.com/leatlog/leat/internal/kafka/record"
)

// fates decides the outcome of transactions whose markers may have been lost in a hole. Without its marker, a
// transaction would either stay open forever or share the outcome of the producer's next transaction. So a repair
// rewrites its batches as non-transactional if it was committed, and empties them otherwise.
type fates struct {
	// known is the offset up to which the transaction indexes can be trusted. aborted lists the aborted transactions, and
	// pending holds the first offset of each transaction still open at that point. Both are keyed by producer ID. Any
	// other transaction below known was committed.
	known   int64
	aborted map[int64][]abortedTxn
	pending map[int64]int64

	open      map[int64][]Missing // the batches of each producer since its last marker
	committed map[int64]bool      // the decided outcomes, keyed by batch base offset
}

func openFates(s *salvage) (*fates, error) {
	f := &fates{aborted: map[int64][]abortedTxn{}, pending: map[int64]int64{}, open: map[int64][]Missing{}, committed: map[int64]bool{}}
	complete := s.derived
	for _, base := range s.bases {
		data, err := s.log.readIfExists(segmentName(base, abortedSuffix))
		if err != nil {
			return nil, err
		}
		list, err := decodeAborted(data)
		if err != nil {
			complete = min(complete, base)
		}
		for _, t := range list {
			f.aborted[t.producerID] = append(f.aborted[t.producerID], t)
		}
	}
	for _, at := range slices.Backward(s.snapshots) {
		data, err := s.log.readIfExists(segmentName(at, snapshotSuffix))
		if err != nil {
			return nil, err
		}
		if list, err := decodeSnapshot(data); err == nil && at <= complete {
			f.known = at
			for _, p := range list {
				if p.txnStart >= 0 {
					f.pending[p.id] = p.txnStart
				}
			}
			break
		}
	}
	return f, nil
}

// note updates the set of open transactions with a valid batch.
func (f *fates) note(b record.Batch) {
	id := b.ProducerID()
	if b.IsControl() {
		delete(f.open, id)
	} else if b.IsTransactional() {
		f.open[id] = append(f.open[id], Missing{b.BaseOffset(), b.NextOffset(), "the outcome of their transaction is lost"})
	}
}

// cross decides the outcome of the transactions that are open when a hole begins. It returns the batches whose
// outcome can't be determined. They are treated as aborted, because consumers must never see aborted records.
func (f *fates) cross(h hole) (unknown []Missing) {
	if h.data {
		return nil
	}
	for id, batches := range f.open {
		first := batches[0].From
		n := slices.IndexFunc(f.aborted[id], func(t abortedTxn) bool {
			return t.firstOffset <= first && first < t.lastOffset && t.lastOffset < f.known
		})
		since, pending := f.pending[id]
		pending = pending && since <= first
		committed := false
		switch {
		case n >= 0 && f.aborted[id][n].lastOffset >= h.to, pending && f.known >= h.to:
			continue // its marker comes later
		case n >= 0:
		case pending || first >= f.known || h.absent:
			unknown = append(unknown, batches...)
		default:
			committed = true
		}
		for _, b := range batches {
			f.committed[b.From] = committed
		}
		delete(f.open, id)
	}
	return unknown
}

// endBelow marks all batches below offset that have no marker as committed. Such a batch can be borrowed from a copy
// after this log has dropped the marker. Compaction has already passed offset, so the transaction has ended, and its
// records would be gone if it had aborted.
func (f *fates) endBelow(offset int64) {
	for _, batches := range f.open {
		for _, b := range batches {
			if b.From < offset {
				f.committed[b.From] = true
			}
		}
	}
}

// apply returns b as it should be written to the repaired log.
func (f *fates) apply(b record.Batch) record.Batch {
	committed, decided := f.committed[b.BaseOffset()]
	if !decided {
		return b
	}
	return b.WithoutTransaction(committed)
}
