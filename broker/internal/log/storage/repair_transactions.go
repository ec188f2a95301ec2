package storage

import (
	"slices"

	"github.com/leatlog/leat/internal/kafka/record"
)

// fates decides the outcome of transactions whose markers may have been in a hole. Without its marker, a
// transaction would stay open forever, or share the outcome of its producer's next one. So its batches
// become ordinary ones if it was committed, and lose their records otherwise.
type fates struct {
	// Below the offset known, aborted has all aborted transactions. pending has the first offsets of those
	// that are open there. Both are by producer. So all other transactions were committed.
	known   int64
	aborted map[int64][]abortedTxn
	pending map[int64]int64

	open      map[int64][]Missing // the batches of each producer since its last marker
	committed map[int64]bool      // the decisions, by the base offsets of the batches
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

// note follows a valid batch.
func (f *fates) note(b record.Batch) {
	id := b.ProducerID()
	if b.IsControl() {
		delete(f.open, id)
	} else if b.IsTransactional() {
		f.open[id] = append(f.open[id], Missing{b.BaseOffset(), b.NextOffset(), "the outcome of their transaction is lost"})
	}
}

// cross decides the outcome of the transactions that are open at a hole. It returns the batches of those whose
// outcome is unknown. They count as aborted, because consumers must never see aborted records.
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

// endBelow commits the batches below an offset that have no marker. Compaction has passed that offset, so their transactions
// have ended, and it has removed the aborted ones. A copy can have such a batch after this log has dropped its marker.
func (f *fates) endBelow(offset int64) {
	for _, batches := range f.open {
		for _, b := range batches {
			if b.From < offset {
				f.committed[b.From] = true
			}
		}
	}
}

// apply returns the batch for the new log.
func (f *fates) apply(b record.Batch) record.Batch {
	committed, decided := f.committed[b.BaseOffset()]
	if !decided {
		return b
	}
	return b.WithoutTransaction(committed)
}
