package storage

import (
	"errors"
	"io"
	"io/fs"
	"path"
	"time"

	"github.com/leatlog/leat/broker/internal/log/vfs"
)

// TruncatedName is the directory where a follower saves truncated records that may have been committed. They stay in
// segment files under <time>/<topic>-<partition> until an operator restores or deletes them.
const TruncatedName = "truncated"

// timeFormat names the directories of records that were set aside.
const timeFormat = "20060102T150405.000Z"

// TruncateAndKeep is like [Log.TruncateTo], but saves the removed batches in a new directory and returns its path.
// The log must belong to a [Directory]. It may need to copy up to one segment. If there is no room for that, it
// returns vfs.ErrNoSpace and changes nothing.
func (l *Log) TruncateAndKeep(offset int64) (dir string, err error) {
	return l.keeping(func(dir string) error { return l.truncate(offset, dir) })
}

// ResetAndKeep is like [Log.ResetTo], but saves the removed batches in a new directory and returns its path.
func (l *Log) ResetAndKeep(offset int64) (dir string, err error) {
	return l.keeping(func(dir string) error { return l.resetTo(offset, dir) })
}

// SetAside moves a whole log, which must not be open, to a new directory below [TruncatedName], and returns its path.
func (d *Directory) SetAside(topic string, partition int32) (string, error) {
	parent, err := d.unusedTruncatedDir()
	if err != nil {
		return "", err
	}
	return d.moveLog(logDirName(topic, partition), parent)
}

// unusedTruncatedDir returns a path below TruncatedName that is named after the time, and doesn't exist yet.
func (d *Directory) unusedTruncatedDir() (string, error) {
	for at := d.env.Now(); ; at = at.Add(time.Millisecond) {
		dir := path.Join(d.root, TruncatedName, at.UTC().Format(timeFormat))
		if _, err := d.env.FS.Stat(dir); errors.Is(err, fs.ErrNotExist) {
			return dir, nil
		} else if err != nil {
			return "", err
		}
	}
}

// keeping creates a directory for saved batches and passes it to remove. It deletes the directory again if it stays
// empty.
func (l *Log) keeping(remove func(dir string) error) (string, error) {
	parent, err := l.env.directory.unusedTruncatedDir()
	if err != nil {
		return "", err
	}
	disk := l.env.FS
	dir := path.Join(parent, path.Base(l.dir))
	err = makeDir(disk, dir)
	if err == nil && l.Damaged() == nil {
		err = l.Sync() // sync first, because the journal can't restore records to files that have moved
	}
	if err == nil {
		err = remove(dir)
	}
	// Clean up if nothing was saved. Removing a non-empty directory fails harmlessly.
	_, _ = disk.Remove(dir), disk.Remove(parent)
	return dir, err
}

// keepTail saves the end of a segment, starting with the batch at position, in the directory named by keep. It does
// nothing if keep is "".
func (l *Log) keepTail(s *segment, position, offset int64, keep string) error {
	if keep == "" || position == s.size.Load() {
		return nil
	}
	from, err := s.file.acquire()
	if err != nil {
		return err
	}
	defer s.file.release()
	name := path.Join(keep, segmentName(offset, logSuffix))
	to, err := l.env.FS.Create(name)
	if err != nil {
		return err
	}
	if _, err = io.Copy(io.NewOffsetWriter(to, 0), io.NewSectionReader(from, position, s.size.Load()-position)); err == nil {
		err = to.Sync()
	}
	if err = errors.Join(err, to.Close()); err != nil {
		return errors.Join(err, l.env.FS.Remove(name))
	}
	return l.env.FS.SyncDir(keep)
}

// keepSegment moves a segment's file to the directory named by keep. It does nothing if keep is "".
func (l *Log) keepSegment(s *segment, keep string) error {
	if keep == "" {
		return nil
	}
	if err := l.env.FS.Rename(s.file.name(), path.Join(keep, segmentName(s.base, logSuffix))); !errors.Is(err, fs.ErrNotExist) {
		return errors.Join(err, l.env.FS.SyncDir(keep))
	}
	return nil
}

// Truncated is a directory with records that a follower had to remove.
type Truncated struct {
	Topic     string
	Partition int32
	Dir       string
}

// ListTruncated lists the directories of saved records under a data directory, oldest first.
func ListTruncated(disk vfs.FS, root string) (list []Truncated, err error) {
	times, err := disk.List(path.Join(root, TruncatedName))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	for _, at := range times {
		parent := path.Join(root, TruncatedName, at)
		names, _ := disk.List(parent) // ignore the error: an operator may be removing the directory
		for _, name := range names {
			if topic, partition, ok := parseLogDir(name); ok {
				list = append(list, Truncated{topic, partition, path.Join(parent, name)})
			}
		}
	}
	return list, err
}

// Truncated lists this data directory's saved records, oldest first.
func (d *Directory) Truncated() ([]Truncated, error) { return ListTruncated(d.env.FS, d.root) }
