package storage

import (
	"fmt"
	"sort"

	"github.com/leatlog/leat/internal/kafka/record"
)

type epochEntry struct {
	epoch int32
	start int64
}

// epochs is the history of leader epochs (KIP-101). Epochs and start offsets both increase. The
// file leader-epoch-checkpoint stores it:
//
//	0
//	<number of entries>
//	<epoch> <start offset>
//
// The file is written when a segment is full and when the log is closed cleanly. After a crash, the
// entries of the last segment come from its batches.
type epochs struct {
	entries []epochEntry
	dirty   bool // differs from the file
}

// latest returns the newest epoch, or -1.
func (e *epochs) latest() int32 {
	if len(e.entries) == 0 {
		return -1
	}
	return e.entries[len(e.entries)-1].epoch
}

// assign notes that epoch begins at offset. It ignores epochs that are not newer than the latest.
func (e *epochs) assign(epoch int32, offset int64) {
	if epoch < 0 || epoch <= e.latest() {
		return
	}
	// Drop any epoch that started at this offset and has no records.
	e.truncateEnd(offset)
	e.entries = append(e.entries, epochEntry{epoch, offset})
	e.dirty = true
}

// end returns the latest known epoch at or before asked, and its end offset: the start of the next epoch, or logEnd.
// If asked predates all known epochs, end returns asked and the first epoch's start offset. If asked is newer than
// all of them, it returns -1, -1. This matches Kafka.
func (e *epochs) end(asked int32, logEnd int64) (epoch int32, end int64) {
	if asked < 0 || len(e.entries) == 0 {
		return -1, -1
	}
	if asked == e.latest() {
		return asked, logEnd
	}
	next := sort.Search(len(e.entries), func(i int) bool { return e.entries[i].epoch > asked })
	if next == len(e.entries) {
		return -1, -1
	}
	if next == 0 {
		return asked, e.entries[0].start
	}
	return e.entries[next-1].epoch, e.entries[next].start
}

// at returns the epoch of an offset, or -1.
func (e *epochs) at(offset int64) int32 {
	next := sort.Search(len(e.entries), func(i int) bool { return e.entries[i].start > offset })
	if next == 0 {
		return -1
	}
	return e.entries[next-1].epoch
}

// check returns an error if a batch's leader epoch contradicts the history. No checksum covers that field.
func (e *epochs) check(b record.Batch) error {
	if epoch := e.at(b.BaseOffset()); epoch >= 0 && epoch != b.LeaderEpoch() {
		return fmt.Errorf("%w: leader epoch %d, expected %d", errOutOfPlace, b.LeaderEpoch(), epoch)
	}
	// The history may start late if it was damaged. A batch from before its first entry still can't have a higher epoch.
	if len(e.entries) > 0 && b.BaseOffset() < e.entries[0].start && b.LeaderEpoch() > e.entries[0].epoch {
		return fmt.Errorf("%w: leader epoch %d before that of %d", errOutOfPlace, b.LeaderEpoch(), e.entries[0].epoch)
	}
	return nil
}

// truncateEnd removes the epochs that begin at or after end.
func (e *epochs) truncateEnd(end int64) {
	keep := sort.Search(len(e.entries), func(i int) bool { return e.entries[i].start >= end })
	if keep < len(e.entries) {
		e.entries = e.entries[:keep]
		e.dirty = true
	}
}

// truncateStart removes the epochs that end before start. The epoch that contains start now begins
// there.
func (e *epochs) truncateStart(start int64) {
	next := sort.Search(len(e.entries), func(i int) bool { return e.entries[i].start > start })
	if next == 0 || (e.entries[next-1].start == start && next == 1) {
		return
	}
	e.entries = append([]epochEntry{{e.entries[next-1].epoch, start}}, e.entries[next:]...)
	e.dirty = true
}

func (e *epochs) encode() []byte {
	b := checkpointHeader(len(e.entries))
	for _, entry := range e.entries {
		b = fmt.Appendf(b, "%d %d\n", entry.epoch, entry.start)
	}
	return b
}

func decodeEpochs(data []byte) ([]epochEntry, error) {
	var entries []epochEntry
	err := parseCheckpoint(data, func(fields [][]byte) error {
		if len(fields) != 2 {
			return fmt.Errorf("%w: an epoch and an offset expected", errCheckpoint)
		}
		epoch, err := parseField(fields, 0)
		if err != nil {
			return err
		}
		start, err := parseField(fields, 1)
		if err != nil {
			return err
		}
		entry := epochEntry{int32(epoch), start}
		if epoch < 0 || epoch != int64(entry.epoch) || start < 0 {
			return fmt.Errorf("%w: epoch %d at offset %d", errCheckpoint, epoch, start)
		}
		if n := len(entries); n > 0 && (entries[n-1].epoch >= entry.epoch || entries[n-1].start >= start) {
			return fmt.Errorf("%w: epoch %d at offset %d follows epoch %d at offset %d", errCheckpoint, epoch, start, entries[n-1].epoch, entries[n-1].start)
		}
		entries = append(entries, entry)
		return nil
	})
	return entries, err
}
