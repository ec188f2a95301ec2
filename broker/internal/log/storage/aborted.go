package storage

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"

	"github.com/leatlog/leat/broker/internal/log/vfs"
	"github.com/leatlog/leat/internal/kafka/record"
)

// abortedTxn is an entry in a segment's .txnindex file, which lists the aborted transactions whose markers are in
// that segment. It uses Kafka's big-endian format:
//
//	version int16 = 0 | producer ID int64 | first offset int64 |
//	marker's offset int64 | last stable offset int64
//
// The file ends with a CRC-32C of all entries. Without it, a flipped bit could expose aborted records to
// read-committed consumers. Kafka's tools ignore the checksum, because it is shorter than an entry.
type abortedTxn struct {
	producerID       int64
	firstOffset      int64
	lastOffset       int64
	lastStableOffset int64
}

const (
	abortedEntrySize = 34
	abortedSumSize   = 4
)

var errAborted = errors.New("storage: transaction index is damaged")

func (t abortedTxn) appendTo(dst []byte) []byte {
	dst = binary.BigEndian.AppendUint16(dst, 0)
	dst = binary.BigEndian.AppendUint64(dst, uint64(t.producerID))
	dst = binary.BigEndian.AppendUint64(dst, uint64(t.firstOffset))
	dst = binary.BigEndian.AppendUint64(dst, uint64(t.lastOffset))
	return binary.BigEndian.AppendUint64(dst, uint64(t.lastStableOffset))
}

func encodeAborted(list []abortedTxn) []byte {
	b := make([]byte, 0, len(list)*abortedEntrySize+abortedSumSize)
	for _, t := range list {
		b = t.appendTo(b)
	}
	return binary.BigEndian.AppendUint32(b, crc32.Checksum(b, castagnoli))
}

func decodeAborted(b []byte) ([]abortedTxn, error) {
	entries := len(b) - abortedSumSize
	if entries < 0 || entries%abortedEntrySize != 0 {
		return nil, fmt.Errorf("%w: %d bytes, entries have %d", errAborted, len(b), abortedEntrySize)
	}
	if sum := binary.BigEndian.Uint32(b[entries:]); sum != crc32.Checksum(b[:entries], castagnoli) {
		return nil, fmt.Errorf("%w: its checksum does not match", errAborted)
	}
	b = b[:entries]
	var list []abortedTxn
	previous := int64(-1)
	for ; len(b) > 0; b = b[abortedEntrySize:] {
		if v := binary.BigEndian.Uint16(b); v != 0 {
			return nil, fmt.Errorf("%w: version %d", errAborted, v)
		}
		t := abortedTxn{int64(binary.BigEndian.Uint64(b[2:])), int64(binary.BigEndian.Uint64(b[10:])),
			int64(binary.BigEndian.Uint64(b[18:])), int64(binary.BigEndian.Uint64(b[26:]))}
		if t.producerID < 0 || t.firstOffset < 0 || t.lastOffset < t.firstOffset || t.lastOffset <= previous {
			return nil, fmt.Errorf("%w: entry %+v after offset %d", errAborted, t, previous)
		}
		previous = t.lastOffset
		list = append(list, t)
	}
	return list, nil
}

// noteAborted adds an aborted transaction to the active segment. The index is written when the
// segment is full. After a crash, recovery reads the transactions from the batches.
func (s *segment) noteAborted(t completedTxn, lastStable int64) {
	s.aborted = append(s.aborted, abortedTxn{t.producerID, t.firstOffset, t.lastOffset, lastStable})
	s.abortedDirty = true
}

// loadAborted reads a segment's transaction index, and rebuilds it from the batches if it is damaged or missing.
// Unlike in Kafka, the file is expected to exist even if no transaction was aborted. The caller holds mu.
func (l *Log) loadAborted(s *segment) error {
	if s.abortedKnown {
		return nil
	}
	list, invalid, err := decodeFile(&l.fs, l.path(segmentName(s.base, abortedSuffix)), snapshotLimit, decodeAborted)
	s.aborted = list
	switch {
	case errors.Is(invalid, fs.ErrNotExist) && s.size.Load() == 0: // nothing to rebuild for an empty segment; the next checkpoint writes the file
		s.abortedDirty = true
	case invalid != nil:
		l.logger().Warn().Err(invalid).Int64("segment", s.base).Msg("rebuilding the index of aborted transactions from the batches")
		err = l.remakeAborted(s)
	}
	s.abortedKnown = err == nil
	return err
}

// remakeAborted fills the empty transaction index of a segment: it restores the producers at the start
// of the segment and replays its batches. The caller holds mu.
func (l *Log) remakeAborted(s *segment) error {
	own := l.producers
	defer func() { l.producers = own }()
	l.producers = producers{}
	if err := l.restoreProducers(s, s.base); err != nil {
		return err
	}
	err := l.scanSegment(s, func(b record.Batch, _ int64) error {
		done, ended, err := l.replayProducer(b)
		if ended && done.aborted {
			s.noteAborted(done, l.producers.stableAfter(done))
		}
		return err
	})
	if err != nil {
		return err
	}
	return vfs.WriteFile(&l.fs, l.path(segmentName(s.base, abortedSuffix)), encodeAborted(s.aborted), true)
}

// truncateAborted forgets the aborted transactions whose markers are at or after end.
func (s *segment) truncateAborted(end int64) {
	for n := len(s.aborted); n > 0 && s.aborted[n-1].lastOffset >= end; n-- {
		s.aborted = s.aborted[:n-1]
		s.abortedDirty = true
	}
}

// AbortedTxn is an aborted transaction, as Fetch responses list them.
type AbortedTxn struct {
	ProducerID  int64
	FirstOffset int64
}

// AbortedTransactions appends to dst the aborted transactions that may have records within [from,
// to).
func (l *Log) AbortedTransactions(dst []AbortedTxn, from, to int64) ([]AbortedTxn, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for i, s := range l.segments {
		// Skip only the segments before the range. A transaction is indexed in the segment that holds its marker, which may
		// come after the range.
		if i+1 < len(l.segments) && l.segments[i+1].base <= from {
			continue
		}
		if err := l.loadAborted(s); err != nil {
			return dst, err
		}
		for _, t := range s.aborted {
			if t.lastOffset >= from && t.firstOffset < to {
				dst = append(dst, AbortedTxn{t.producerID, t.firstOffset})
			}
			if t.lastStableOffset >= to {
				return dst, nil
			}
		}
	}
	return dst, nil
}
