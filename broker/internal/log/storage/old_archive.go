package storage

import (
	"errors"
	"io/fs"
	"path"

	"github.com/leatlog/leat/broker/internal/log/vfs"
)

// IsAsArchived reports whether a log's directory has a segment as `leat broker backup` wrote it, in releases up to 0.1. That
// command put exactly one block of zeros between the active segment's last batch and its sync point. Appending changes that.
func IsAsArchived(disk vfs.FS, dir string) (bool, error) {
	names, err := disk.List(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	for _, base := range offsetsIn(names, logSuffix) {
		f, err := disk.Open(path.Join(dir, segmentName(base, logSuffix)))
		if err != nil {
			return false, err
		}
		s := &segment{base: base}
		s.file = handle{dir: dir, base: base, suffix: logSuffix}
		point, hasSyncPoint, err := s.readSyncPoint(f)
		if err := errors.Join(err, f.Close()); err != nil {
			return false, err
		}
		if hasSyncPoint && s.allocated == point.position+blockSize+syncPointSize {
			return true, nil
		}
	}
	return false, nil
}
