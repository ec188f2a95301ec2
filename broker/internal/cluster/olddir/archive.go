package olddir

import (
	"errors"
	"fmt"
	"path"

	"github.com/leatlog/leat/broker/internal/cluster/datadir"
	"github.com/leatlog/leat/broker/internal/cluster/quorum"
	"github.com/leatlog/leat/broker/internal/log/storage"
	"github.com/leatlog/leat/broker/internal/log/vfs"
)

// An archive is a tar file of one node's data directory. These are its first and its last file.
const (
	archiveBegin = "backup.begin"
	archiveEnd   = "backup.end"
)

// acceptArchive turns an extracted archive into an ordinary data directory, by removing its markers. It refuses a part of
// an archive, whose missing partitions would look empty.
func acceptArchive(disk vfs.FS, dir string) error {
	if isArchive, err := exists(disk, path.Join(dir, archiveBegin)); !isArchive {
		return err
	}
	isComplete, err := exists(disk, path.Join(dir, archiveEnd))
	if err != nil {
		return err
	}
	if !isComplete {
		return fmt.Errorf("data directory %s contains only a part of an archive: extract a complete one into an empty directory", dir)
	}
	if err := checkUnmixed(disk, dir); err != nil {
		return err
	}
	// Extracting syncs nothing. Without the markers, files lost in a power failure would go unnoticed.
	if err := vfs.SyncTree(disk, dir); err != nil {
		return fmt.Errorf("sync the extracted archive: %w", err)
	}
	for _, name := range []string{archiveBegin, archiveEnd} {
		if err := errors.Join(disk.Remove(path.Join(dir, name)), disk.SyncDir(dir)); err != nil {
			return fmt.Errorf("remove the archive's marker files: %w", err)
		}
	}
	return nil
}

// checkUnmixed returns an error if an archive was extracted over a broker's files, whose newer segments, indexes and
// journal would mix with it.
//
// A lock file alone doesn't prove that, because afc7905 and 5b39a483 left the markers in place when they ran on a restored
// archive. But every run appends to the metadata log. If that log is still as it was archived, the run came first.
func checkUnmixed(disk vfs.FS, dir string) error {
	if !storage.WasOpened(disk, dir) {
		return nil
	}
	isMixed, err := quorum.IsAsArchived(disk, datadir.Quorum(dir))
	if err != nil || !isMixed {
		return err
	}
	return fmt.Errorf("data directory %s contains an extracted archive, and files of a broker that has run there before: "+
		"extract the archive into an empty directory, which has no hidden files either", dir)
}
