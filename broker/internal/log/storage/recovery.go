package storage

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"sync"

	"github.com/leatlog/leat/broker/internal/log/vfs"
	"github.com/leatlog/leat/internal/kafka/record"
)

// scanBytes is the scan buffer size.
const scanBytes = 256 << 10

var scanBuffers = sync.Pool{New: func() any {
	b := make([]byte, scanBytes)
	return &b
}}

// scanMode says what a scan does with a batch that is larger than scanBytes.
type scanMode int8

const (
	// forHeaders checksums the batch in chunks, so a corrupt length field can't cause a huge allocation. The caller may
	// then receive only its header.
	forHeaders scanMode = iota
	// forRecords reads the whole batch into memory.
	forRecords
)

// errDone ends a scan early.
var errDone = errors.New("storage: done")

// scan validates the batches between position and size, and calls visit on each. visit can end the scan with errDone,
// or reject a batch with errOutOfPlace.
//
// end is the position after the last accepted batch. bad says why the next batch is invalid or was rejected, and is nil if
// the scan reached size or was done. failed is an I/O error or any other error from visit.
func scan(f io.ReaderAt, position, size int64, mode scanMode, visit func(b record.Batch, position int64) error) (end int64, bad, failed error) {
	scratch := scanBuffers.Get().(*[]byte)
	defer scanBuffers.Put(scratch)
	r := scanner{file: f, mode: mode, buffer: *scratch}
	for position < size {
		b, bad, err := r.next(position, size-position)
		if bad != nil || err != nil {
			return position, bad, err
		}
		following := position + int64(b.Size())
		switch err := visit(b, position); {
		case errors.Is(err, errDone):
			return position, nil, nil
		case errors.Is(err, errOutOfPlace):
			return position, err, nil
		case err != nil:
			return position, nil, err
		}
		position = following
	}
	return position, nil, nil
}

// scanner reads consecutive batches for scan.
type scanner struct {
	file   io.ReaderAt
	mode   scanMode
	buffer []byte
	ahead  []byte // the part of buffer that begins with the next batch
}

// next validates and returns the batch at position. left is the number of bytes from there to the end of the scan.
func (r *scanner) next(position, left int64) (b record.Batch, bad, failed error) {
	if left < record.HeaderSize {
		return nil, fmt.Errorf("%w: %d bytes left", record.ErrTruncated, left), nil
	}
	if err := r.readAhead(record.HeaderSize, position, left); err != nil {
		return nil, nil, err
	}
	header := record.Batch(r.ahead[:record.HeaderSize])
	if err := header.ValidateFields(); err != nil {
		return nil, err, nil
	}
	size := header.Size()
	if int64(size) > left {
		return nil, fmt.Errorf("%w: batch of %d bytes, %d left", record.ErrTruncated, size, left), nil
	}
	if r.mode == forRecords && size > len(r.buffer) {
		r.buffer = make([]byte, size)
	}
	if err := r.readAhead(size, position, left); err != nil {
		return nil, nil, err
	}
	if size <= len(r.ahead) {
		b = r.ahead[:size]
		r.ahead = r.ahead[size:]
		return b, b.Validate(), nil
	}
	// The batch does not fit. Copy its header, because the buffer is reused.
	b = slices.Clone(r.ahead[:record.HeaderSize])
	sum := record.UpdateChecksum(0, r.ahead[record.ChecksumFrom:])
	for done := len(r.ahead); done < size; done += len(r.buffer) {
		chunk := r.buffer[:min(size-done, len(r.buffer))]
		if err := vfs.ReadFull(r.file, chunk, position+int64(done)); err != nil {
			return nil, nil, err
		}
		sum = record.UpdateChecksum(sum, chunk)
	}
	r.ahead = nil
	if sum != b.CRC() {
		return nil, fmt.Errorf("%w: stored %#08x, computed %#08x", record.ErrCRC, b.CRC(), sum), nil
	}
	return b, nil, nil
}

// readAhead refills the buffer from position, unless it already has the needed number of bytes.
func (r *scanner) readAhead(need int, position, left int64) error {
	if need <= len(r.ahead) {
		return nil
	}
	r.ahead = r.buffer[:min(left, int64(len(r.buffer)))]
	return vfs.ReadFull(r.file, r.ahead, position)
}

// scanSegment calls visit on each of a segment's batches, as scan does with forHeaders. These batches were durable, so an
// invalid one means that the log is damaged.
func (l *Log) scanSegment(s *segment, visit func(header record.Batch, position int64) error) error {
	f, err := s.file.acquire()
	if err != nil {
		return err
	}
	defer s.file.release()
	next := s.base
	end, bad, err := scan(f, 0, s.size.Load(), forHeaders, func(b record.Batch, position int64) error {
		next = b.NextOffset()
		return visit(b, position)
	})
	if bad != nil {
		return l.damaged(s, end, next, bad)
	}
	return err
}

// indexSegment adds the batches of s to the indexes of target, which must be empty.
func (l *Log) indexSegment(s, target *segment) error {
	return l.scanSegment(s, func(b record.Batch, position int64) error {
		target.note(b, position, l.config().IndexInterval)
		return nil
	})
}

// errOutOfPlace means that a batch is valid in itself, but doesn't fit its position in the log.
var errOutOfPlace = errors.New("storage: batch does not follow the one before")

// recovery holds the state for recovering a log's last segment.
type recovery struct {
	fileSize     int64
	hasSyncPoint bool // the file ends in a sync point
	// durable is the offset, and durableSize the file position, up to which data is known to have been synced.
	durable     int64
	durableSize int64
	// position and offset identify the batch at which the scan starts.
	position int64
	offset   int64
	bad      error // why the scan ended
}

// recoverLast finds the end of the valid batches in the last segment. The log is marked damaged if they end before
// data that is known to have been synced. It is also marked damaged if incomplete is not nil, which means that the
// journal may have lost some of its records.
func (l *Log) recoverLast(s *segment, incomplete error) error {
	f, err := s.file.acquire()
	if err != nil {
		return err
	}
	defer s.file.release()
	point, hasSyncPoint, err := s.readSyncPoint(f)
	if err != nil {
		return err
	}
	r := recovery{fileSize: s.allocated, hasSyncPoint: hasSyncPoint, durable: max(point.offset, s.base), durableSize: point.position, offset: s.base}
	if err := l.skipToRecoveryPoint(s, f, &r); err != nil {
		return err
	}
	s.size.Store(r.position)
	if err := l.restoreProducers(s, r.offset); err != nil {
		return err
	}
	l.epochs.truncateEnd(r.offset)
	if err := l.remakeEpochs(r.offset); err != nil {
		return err
	}
	if err := l.scanLast(s, f, &r); err != nil {
		return err
	}
	// If the log was never synced, its directory entries weren't either. Track this even for a damaged log, which can be
	// reused after a reset.
	l.unnamed = len(l.segments) == 1 && r.durable == s.base
	size, end := s.size.Load(), s.end.Load()
	l.end.Store(end)
	l.setSynced(end)
	if size < r.durableSize || end < r.durable || incomplete != nil {
		l.damaged(s, size, end, cmp.Or(incomplete, r.bad, errors.New("the file is shorter than its synced part")))
		// Find out how far the log once reached. The sync point may be one sync behind, so scan past it for more batches that
		// may have been acknowledged.
		l.hiddenEnd = r.durable
		_, _, err := scan(f, max(size, r.durableSize), r.fileSize, forHeaders, func(b record.Batch, _ int64) error {
			l.hiddenEnd = max(l.hiddenEnd, b.NextOffset())
			return nil
		})
		return err
	}
	if end > s.base {
		if err := l.settleNames(); err != nil {
			return err
		}
	}
	return l.settle(s, f, &r)
}

// skipToRecoveryPoint moves the start of the scan to the recovery point, if that is in the segment
// and the index has its position.
func (l *Log) skipToRecoveryPoint(s *segment, f io.ReaderAt, r *recovery) error {
	if l.recoveryPoint <= s.base {
		return l.discardIndexes(s)
	}
	r.durable = max(r.durable, l.recoveryPoint)
	position, err := l.positionOf(s, f, l.recoveryPoint, r.fileSize)
	if err != nil {
		l.logger().Warn().Err(err).Int64("offset", l.recoveryPoint).Msg("the index does not have the recovery point: reading the segment from its start")
		return l.discardIndexes(s)
	}
	r.position = position
	r.offset = l.recoveryPoint
	r.durableSize = max(r.durableSize, position)
	return nil
}

// positionOf returns the position of the batch that begins at offset, from the index. It truncates
// the index there.
func (l *Log) positionOf(s *segment, f io.ReaderAt, offset, size int64) (int64, error) {
	keep, last, err := s.index.validBelow(offset, size-1)
	if err != nil {
		return 0, err
	}
	keepTimes, newest, err := s.times.validBelow(offset, math.MaxInt64)
	if err != nil {
		return 0, err
	}
	s.setNewest(newest)
	w := windowOn(f)
	defer windows.Put(w)
	first, err := w.header(0, size)
	if err != nil {
		return 0, err
	}
	s.firstTime = first.MaxTimestamp()
	indexed := max(last.value, 0)
	position := indexed
	for next := int64(-1); next != offset; {
		h, err := w.header(position, size)
		if err != nil {
			return 0, err
		}
		next = h.NextOffset()
		position += int64(h.Size())
		if next > offset {
			return 0, fmt.Errorf("%w: no batch begins at offset %d", errIndex, offset)
		}
	}
	s.sinceIndex = int(position - indexed)
	if err := s.index.truncate(keep); err != nil {
		return 0, err
	}
	return position, s.times.truncate(keepTimes)
}

func (l *Log) discardIndexes(s *segment) error {
	s.setNewest(noEntry)
	s.firstTime = -1
	if err := s.index.discard(); err != nil {
		return err
	}
	return s.times.discard()
}

// scanLast replays the last segment from the recovery point, rebuilding the indexes, epochs and producer state.
func (l *Log) scanLast(s *segment, f io.ReaderAt, r *recovery) error {
	if err := l.loadAborted(s); err != nil {
		return err
	}
	s.truncateAborted(r.offset)
	next := r.offset
	end, bad, err := scan(f, r.position, r.fileSize, forHeaders, func(b record.Batch, position int64) error {
		if !l.follows(b, next) {
			return fmt.Errorf("%w: base offset %d, expected %d", errOutOfPlace, b.BaseOffset(), next)
		}
		if epoch, latest := b.LeaderEpoch(), l.epochs.latest(); epoch < latest {
			return fmt.Errorf("%w: leader epoch %d after %d", errOutOfPlace, epoch, latest)
		}
		done, ended, err := l.replayProducer(b)
		if err != nil {
			return fmt.Errorf("%w: %w", errOutOfPlace, err)
		}
		if ended && done.aborted {
			s.noteAborted(done, l.producers.stableAfter(done))
		}
		l.epochs.assign(b.LeaderEpoch(), b.BaseOffset())
		s.note(b, position, l.config().IndexInterval)
		next = b.NextOffset()
		return nil
	})
	if err != nil {
		return fmt.Errorf("read %s: %w", s.file.name(), err)
	}
	r.bad = bad
	s.end.Store(next)
	s.size.Store(end)
	s.hasTimes.Store(true)
	s.checked.Store(true)
	return nil
}

// settle makes the recovered batches durable, and removes any garbage that follows them.
//
// It rewrites the batches past the last known sync before syncing them. If the previous process's sync failed, the
// kernel may have marked their pages clean, and a sync alone would do nothing.
func (l *Log) settle(s *segment, f vfs.File, r *recovery) error {
	size, end := s.size.Load(), s.end.Load()
	s.syncedSize = size
	if size > r.durableSize {
		// Some file systems need new blocks to overwrite a file. Don't let a full disk prevent startup.
		if err := rewrite(f, r.durableSize, size); err != nil && !errors.Is(err, vfs.ErrNoSpace) {
			return fmt.Errorf("write %s again: %w", s.file.name(), err)
		}
		if err := f.Sync(); err != nil {
			return fmt.Errorf("sync %s: %w", s.file.name(), err)
		}
	}
	if r.fileSize == size {
		return nil
	}
	if r.keepTail(f, size) {
		// Reuse the preallocated tail.
		s.hasSyncPoint = true
		if err := l.saveSyncPoint(s, f); err != nil && !errors.Is(err, vfs.ErrNoSpace) {
			return err
		}
		return nil // the existing sync point is older, but correct
	}
	if r.bad != nil && !isBlank(f, size, min(r.fileSize-size, record.HeaderSize)) {
		l.logger().Warn().Err(r.bad).Int64("offset", end).Int64("position", size).
			Msg("removed the incomplete end of the log after a crash. " + doubtAdvice)
		if err := l.Doubt(); err != nil {
			return err
		}
	}
	// Trimming removes the sync point, so first record what is durable in the recovery point.
	if err := l.checkpoint(); err != nil && !errors.Is(err, vfs.ErrNoSpace) {
		return err
	}
	return s.trim(f, true)
}

// keepTail reports whether the preallocated tail can be reused, because it has only zeros and a
// sync point. Otherwise it must be cut off: a later recovery could read its bytes as batches.
func (r *recovery) keepTail(f io.ReaderAt, size int64) bool {
	blank := r.fileSize - syncPointSize - size
	return r.hasSyncPoint && blank >= 0 && blank <= 4*scanBytes && isBlank(f, size, blank)
}

// isBlank reports whether a range of a file is readable and has only zeros, as an unused tail does.
func isBlank(f io.ReaderAt, position, length int64) bool {
	scratch := scanBuffers.Get().(*[]byte)
	defer scanBuffers.Put(scratch)
	for end := position + length; position < end; position += scanBytes {
		b := (*scratch)[:min(end-position, scanBytes)]
		if vfs.ReadFull(f, b, position) != nil || len(bytes.TrimLeft(b, "\x00")) > 0 {
			return false
		}
	}
	return true
}

// rewrite reads a range of a file and writes it back, which marks its pages dirty.
func rewrite(f vfs.File, from, to int64) error {
	scratch := scanBuffers.Get().(*[]byte)
	defer scanBuffers.Put(scratch)
	for from < to {
		b := (*scratch)[:min(to-from, scanBytes)]
		if err := vfs.ReadFull(f, b, from); err != nil {
			return err
		}
		if _, err := f.WriteAt(b, from); err != nil {
			return err
		}
		from += int64(len(b))
	}
	return nil
}

// checkpoint durably writes the indexes, the producer snapshot and the epochs. It then moves the recovery point to the end
// of the log, which must already be synced. The caller holds mu or has the only reference to the log.
func (l *Log) checkpoint() error {
	if err := l.persistDerived(l.active(), true); err != nil {
		return err
	}
	// A recovery point implies that the log has been synced, so its directory entries must be durable first.
	if err := l.settleNames(); err != nil {
		return err
	}
	if err := l.fs.SyncDir(l.dir); err != nil {
		return err
	}
	return l.setRecoveryPoint(l.end.Load(), true)
}

func (l *Log) setRecoveryPoint(offset int64, durably bool) error {
	if l.recoveryPoint == offset {
		return nil
	}
	if err := l.writeOffset(recoveryPointName, offset, durably); err != nil {
		return err
	}
	l.recoveryPoint = offset
	return nil
}
