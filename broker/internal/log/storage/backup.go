package storage

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"maps"
	"path"
	"slices"

	"github.com/leatlog/leat/broker/internal/log/vfs"
)

// Backup is a point-in-time copy of a set of logs. The files look as they would after kill -9. The journal isn't
// needed, because appends write to the segments first. A backup holds all segment files open, so retention,
// compaction and deletion can continue while it runs. The caller must close it.
type Backup struct{ logs []*logBackup }

type logBackup struct {
	log         *Log
	truncations uint32
	end         int64
	segments    []segmentBackup
	files       map[string][]byte // small files by name
}

type segmentBackup struct {
	segment *segment
	file    vfs.File
	size    int64
}

// Archive receives the files of a backup. name is the path of the original.
type Archive func(name string, size int64, content io.Reader) error

// Bytes adds a file that is in memory.
func (a Archive) Bytes(name string, content []byte) error {
	return a(name, int64(len(content)), bytes.NewReader(content))
}

// Backup begins a backup of all open logs. Appends wait while it opens the segments.
func (d *Directory) Backup() (*Backup, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	var logs []*Log
	segments := 0
	for _, name := range slices.Sorted(maps.Keys(d.logs)) {
		logs = append(logs, d.logs[name])
		segments += d.logs[name].Segments()
	}
	// Don't risk running out of file descriptors: a log that fails to open a file is fenced.
	if limit := vfs.OpenFileLimit(); uint64(segments) > limit/2 {
		return nil, fmt.Errorf("storage: %d segments are too many for a limit of %d open files: raise the limit of the broker to %d", segments, limit, 2*segments)
	}
	return beginBackup(logs)
}

// Backup begins a backup of a standalone log, which doesn't belong to a [Directory].
func (l *Log) Backup() (*Backup, error) { return beginBackup([]*Log{l}) }

// beginBackup captures all logs at the same instant, by holding each lock until the last log is done. Otherwise the
// backup could contain a transaction or offset commit without the records that it refers to.
func beginBackup(logs []*Log) (*Backup, error) {
	b := &Backup{}
	for _, l := range logs {
		l.mu.Lock()
		defer l.mu.Unlock()
		c := &logBackup{log: l}
		b.logs = append(b.logs, c)
		if err := c.begin(); err != nil {
			b.Close()
			return nil, err
		}
	}
	return b, nil
}

// begin captures the state that can't be derived from the batches later. The caller holds mu.
func (c *logBackup) begin() error {
	l := c.log
	if err := l.canAppend(); err != nil {
		return err
	}
	c.truncations = l.truncations
	c.end = l.end.Load()
	c.files = map[string][]byte{epochCheckpointName: l.epochs.encode(), logStartName: encodeOffset(l.topic, l.partition, l.start.Load())}
	if len(l.segments) > 1 && !l.Unlisted() {
		c.files[inventoryName] = l.inventory()
	}
	if l.gaps.Load() {
		c.files[cleanerCheckpointName] = encodeOffset(l.topic, l.partition, max(l.cleanedTo, 0))
	}
	if below := l.removedBelow.Load(); below > 0 {
		c.files[removalCheckpointName] = encodeOffset(l.topic, l.partition, below)
	}
	for _, s := range l.segments {
		if err := l.loadAborted(s); err != nil {
			return err
		}
		c.files[segmentName(s.base, abortedSuffix)] = encodeAborted(s.aborted)
		f, err := l.fs.Open(s.file.name())
		if err != nil {
			return err
		}
		c.segments = append(c.segments, segmentBackup{s, f, s.size.Load()})
	}
	// Include the producer snapshot at the start of the last segment, because recovery of the restored log starts there.
	return errors.Join(c.read(partitionMetadata), c.read(segmentName(l.active().base, snapshotSuffix)))
}

// read adds one of the log's files to c.files, if it exists.
func (c *logBackup) read(name string) error {
	data, err := c.log.readIfExists(name)
	if data != nil {
		c.files[name] = data
	}
	return err
}

// Write passes all files to an archive. It fails if a log was truncated in the meantime.
func (b *Backup) Write(archive Archive) error {
	for _, c := range b.logs {
		err := c.write(archive)
		c.log.mu.Lock()
		if c.truncations != c.log.truncations {
			err = fmt.Errorf("storage: %s was truncated to match its leader: try again", path.Base(c.log.dir))
		}
		c.log.mu.Unlock()
		if err != nil {
			return err
		}
	}
	return nil
}

func (c *logBackup) write(archive Archive) error {
	for i, s := range c.segments {
		var tail []byte
		if i == len(c.segments)-1 { // without the sync point, damage to the backup would look like a torn tail
			var point [syncPointSize]byte
			syncPoint{base: s.segment.base, position: s.size, offset: c.end}.encode(&point)
			tail = append(make([]byte, blockSize), point[:]...)
		} else if err := c.readDerived(s.segment); err != nil {
			return err
		}
		content := io.MultiReader(io.NewSectionReader(s.file, 0, s.size), bytes.NewReader(tail))
		if err := archive(c.log.path(segmentName(s.segment.base, logSuffix)), s.size+int64(len(tail)), content); err != nil {
			return err
		}
		for _, name := range slices.Sorted(maps.Keys(c.files)) {
			if err := archive.Bytes(c.log.path(name), c.files[name]); err != nil {
				return err
			}
		}
		clear(c.files)
	}
	return nil
}

// readDerived reads the indexes and the snapshot of a full segment. If the segment is gone by now, the
// restored log rebuilds them.
func (c *logBackup) readDerived(s *segment) error {
	c.log.mu.Lock()
	defer c.log.mu.Unlock()
	if c.log.closed || !slices.Contains(c.log.segments, s) {
		return nil
	}
	s.health.Lock()
	defer s.health.Unlock()
	return errors.Join(c.read(segmentName(s.base, indexSuffix)), c.read(segmentName(s.base, timesSuffix)), c.read(segmentName(s.base, snapshotSuffix)))
}

// Close closes the segments.
func (b *Backup) Close() {
	for _, c := range b.logs {
		for _, s := range c.segments {
			s.file.Close()
		}
	}
}
