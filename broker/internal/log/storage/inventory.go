package storage

import (
	"errors"
	"fmt"
	"io/fs"

	"github.com/leatlog/leat/broker/internal/log/vfs"
)

// Replicas compare only the ends of their logs, so a log must notice by itself that a full segment is missing or has
// lost its tail. Its offsets do not show that. A missing first segment looks like retention, and a leader would make
// its followers delete those records too. In a compacted log, any other loss looks like compaction.
//
// So a checkpoint lists the full segments:
//
//	<base offset> <size in bytes> crc=<CRC-32C of the rest, in hex>
//
// It is removed before full segments are replaced, split or truncated, and written again afterwards. A log without
// the file proves nothing, and gets a new one when it is opened.
const inventoryName = "segments-checkpoint"

// takeInventory lists the full segments, durably. The caller holds mu or has the only reference to the log.
func (l *Log) takeInventory() error {
	full := l.segments[:len(l.segments)-1]
	if len(full) == 0 {
		return l.dropInventory()
	}
	data := appendCheckpointHeader(nil, len(full))
	for _, s := range full {
		entry := fmt.Sprintf("%d %d", s.base, s.size.Load())
		data = fmt.Appendf(data, "%s %s\n", entry, sumOf(entry))
	}
	// On a full disk, an older list stays. It lacks the newest segments, and is otherwise right.
	if err := vfs.ReplaceFile(&l.fs, l.dir, inventoryName, data); !errors.Is(err, vfs.ErrNoSpace) {
		return err
	}
	return nil
}

// dropInventory removes the list, durably.
func (l *Log) dropInventory() error {
	if err := l.fs.Remove(l.path(inventoryName)); errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	return l.fs.SyncDir(l.dir)
}

// checkInventory returns the listed segments from start on that are missing or too short. found is false if there is
// no valid list.
func (l *Log) checkInventory(start int64) (lost []*DamageError, found bool, err error) {
	data, err := l.readIfExists(inventoryName)
	if data == nil || err != nil {
		return nil, false, err
	}
	type listed struct{ base, size int64 }
	var list []listed
	if parseCheckpoint(data, func(fields [][]byte) error {
		var s listed
		entry, err := checkedEntry(fields, 2)
		if err == nil {
			_, err = fmt.Sscanf(entry, "%d %d", &s.base, &s.size)
		}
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
		case info.Size() < s.size:
			lost = append(lost, &DamageError{File: name, Position: info.Size(), Offset: s.base, Err: fmt.Errorf("the segment had %d bytes", s.size)})
		}
	}
	return lost, true, nil
}

// loadInventory compares the list with the segments. Call it after the recovery, with the start from the checkpoint.
func (l *Log) loadInventory(start int64) error {
	lost, found, err := l.checkInventory(start)
	if len(lost) > 0 {
		l.lost.Store(lost[0])
	}
	if err != nil || found || len(l.segments) == 1 || l.Damaged() != nil {
		return err
	}
	return l.takeInventory()
}

// LostSegment describes a full segment that was missing or too short when the log was opened, or returns nil. The
// other segments can be used. Call [Log.Fence] if another replica can replace the log, and otherwise [Log.AcceptLoss].
func (l *Log) LostSegment() *DamageError { return l.lost.Load() }

// AcceptLoss makes the present segments the complete log.
func (l *Log) AcceptLoss() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.lost.Store(nil)
	return l.takeInventory()
}
