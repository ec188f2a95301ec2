package broker

import (
	"errors"
	"fmt"
	"io/fs"
	"path"

	"github.com/leatlog/leat/broker/internal/log/storage"
)

// Version 0.1 backed up each node as a tar archive of its data directory. These files mark the start and the end of
// such an archive. If both are present, the archive was fully extracted.
const (
	archiveBegin = "backup.begin"
	archiveEnd   = "backup.end"
)

// acceptArchive turns an extracted 0.1 archive into an ordinary data directory, by removing its marker files.
//
// It rejects a partially extracted archive, whose missing partitions would look empty. It also rejects an archive that
// was extracted over an existing data directory, where newer segments, indexes and journal files would be mixed in.
func (b *Broker) acceptArchive() error {
	disk := b.env.FS
	dir := b.cfg.DataDir
	if _, err := disk.Stat(path.Join(dir, archiveBegin)); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if storage.WasOpened(disk, dir) {
		return fmt.Errorf("data directory %s contains an extracted archive, and files of a broker that has run there before: "+
			"extract the archive into an empty directory, which has no hidden files either", dir)
	}
	if _, err := disk.Stat(path.Join(dir, archiveEnd)); errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("data directory %s contains only a part of an archive: extract a complete one into an empty directory", dir)
	}
	for _, name := range []string{archiveBegin, archiveEnd} {
		if err := errors.Join(disk.Remove(path.Join(dir, name)), disk.SyncDir(dir)); err != nil {
			return fmt.Errorf("remove the archive's marker files: %w", err)
		}
	}
	return nil
}
