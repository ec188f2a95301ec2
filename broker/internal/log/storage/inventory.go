package storage

import (
	"errors"
	"fmt"
	"io/fs"
	"slices"

	"github.com/leatlog/leat/broker/internal/log/vfs"
)

// inventoryName is a checkpoint file that lists a log's full segments:
//
//	<base offset> <size in bytes> crc=<CRC-32C of the rest, in hex>
//
// Replicas only compare the ends of their logs, so each log must detect for itself that a full segment is missing or
// cut short. Offsets alone don't reveal that. A missing first segment looks like retention, and a leader would make
// its followers delete those records too. In a compacted log, any other loss looks like compaction.
//
// The file is removed before full segments are replaced, split or truncated, and rewritten afterward. If it is
// missing when the log is opened, the log may be incomplete: see [Log.Unproven].
const inventoryName = "segments-checkpoint"

// inventory encodes the list of full segments. The caller holds mu or has the only reference to the log.
func (l *Log) inventory() []byte {
	full := l.segments[:len(l.segments)-1]
	data := checkpointHeader(len(full))
	for _, s := range full {
		data = appendChecked(data, "%d %d", s.base, s.size.Load())
	}
	return data
}

// takeInventory durably writes the list of full segments. The caller holds mu or has the only reference to the log.
func (l *Log) takeInventory() error {
	if len(l.segments) == 1 {
		return l.dropInventory()
	}
	// If the disk is full, keep the previous list. It omits the newest segments, but is otherwise correct.
	if err := vfs.ReplaceFile(&l.fs, l.dir, inventoryName, l.inventory()); !errors.Is(err, vfs.ErrNoSpace) {
		return err
	}
	return nil
}

// dropInventory durably removes the inventory file.
func (l *Log) dropInventory() error {
	if err := l.fs.Remove(l.path(inventoryName)); errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	return l.fs.SyncDir(l.dir)
}

// checkInventory returns the segments that are missing or too short. first is the base offset of the first segment on
// disk. found is false if there is no valid inventory file.
func (l *Log) checkInventory(first int64) (lost []*DamageError, found bool, err error) {
	start, invalid, err := l.readOffset(logStartName)
	if err != nil {
		return nil, false, err
	}
	lost, found, err = l.checkListed(start)
	// The start offset is always saved before segments are removed, so a gap between it and the first segment is a loss.
	alreadyReported := len(lost) != 0 && lost[0].Offset <= start
	if invalid == nil && first > start && !alreadyReported {
		lost = slices.Insert(lost, 0, &DamageError{File: l.dir, Offset: start, Err: errors.New("the first segment is missing")})
	}
	return lost, found, err
}

// checkListed returns the segments that are listed in the inventory but are missing or too short on disk. It ignores
// segments below start.
func (l *Log) checkListed(start int64) (lost []*DamageError, found bool, err error) {
	data, err := l.readIfExists(inventoryName)
	if data == nil || err != nil {
		return nil, false, err
	}
	type listed struct{ base, size int64 }
	var list []listed
	if parseCheckpoint(data, func(fields [][]byte) error {
		var s listed
		err := scanChecked(fields, "%d %d", &s.base, &s.size)
		list = append(list, s)
		return err
	}) != nil {
		return nil, false, nil
	}
	for _, s := range list {
		if s.base < start {
			continue // retention may have removed it
		}
		name := l.path(segmentName(s.base, logSuffix))
		switch info, err := l.fs.Stat(name); {
		case errors.Is(err, fs.ErrNotExist):
			lost = append(lost, &DamageError{File: name, Offset: s.base, Err: errors.New("the segment is missing")})
		case err != nil:
			return nil, false, err
		case info.Size < s.size:
			lost = append(lost, &DamageError{File: name, Position: info.Size, Offset: s.base, Err: fmt.Errorf("the segment had %d bytes", s.size)})
		}
	}
	return lost, true, nil
}

// loadInventory checks the segments against the inventory. Call it after recovery, with the checkpointed start offset.
func (l *Log) loadInventory(start int64) error {
	first := l.segments[0].base
	lost, found, err := l.checkInventory(first)
	mayLackSegment := !found && (first > start || l.gapMayHideSegment())
	lostProducers := l.producers.partial && l.Size() > 0
	switch {
	case len(lost) > 0:
		l.lost.Store(lost[0])
		return nil
	case err != nil || l.Damaged() != nil:
		return err
	case l.Unproven(), l.env.directory != nil && (mayLackSegment || lostProducers):
		return l.markUnproven()
	case found || len(l.segments) == 1:
		return nil
	}
	return l.takeInventory()
}

// Unproven reports whether the log lacks proof that it is complete. There are three causes:
//   - The log was opened without an inventory file, and its offsets can't rule out a missing segment.
//   - The log has lost the snapshot of the producers in its removed segments. A truncation or [Log.ProducersBefore] can
//     discover that too.
//   - Recovery found that the log ended before its start offset, and restarted it there without any producers.
//
// Usually nothing is missing. The log is usable, but should be recopied from another replica if there is one. It stays
// unproven until then, even across restarts.
func (l *Log) Unproven() bool { return l.unproven.Load() }

// markUnproven records that recovery has found the log to be [Log.Unproven].
func (l *Log) markUnproven() error { return errors.Join(l.mark(&l.unproven, unprovenName), l.Doubt()) }

// LostSegment describes a full segment that was missing or too short when the log was opened, or returns nil. The
// other segments can be used. Call [Log.Fence] if another replica can replace the log, and otherwise [Log.AcceptLoss].
func (l *Log) LostSegment() *DamageError { return l.lost.Load() }

// AcceptLoss gives up on any missing segments, and records the remaining ones as the complete log.
func (l *Log) AcceptLoss() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.lost.Store(nil)
	l.unproven.Store(false)
	if err := l.writeOffset(logStartName, l.start.Load(), true); err != nil && !errors.Is(err, vfs.ErrNoSpace) {
		return err
	}
	return errors.Join(l.takeInventory(), l.remove(unprovenName))
}

// gapMayHideSegment reports whether a segment that is missing between two others would look like a gap left by compaction.
func (l *Log) gapMayHideSegment() bool {
	return len(l.segments) > 1 && l.MayHaveGaps()
}
