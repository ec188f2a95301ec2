package quorum

import (
	"errors"
	"io/fs"
	"path"

	"github.com/leatlog/leat/broker/internal/log/storage"
	"github.com/leatlog/leat/broker/internal/log/vfs"
)

// Package olddir calls these functions for the directories of earlier releases.

// HasFormation reports whether a directory has a formation record.
func HasFormation(disk vfs.FS, dir string) (bool, error) {
	_, err := disk.Stat(path.Join(dir, formationFile))
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	return err == nil, err
}

// AddEndFile creates the [EndFile] in the directory of a release that kept none, so that the file won't count as lost. It
// promises no entries until the member's first write.
func AddEndFile(disk vfs.FS, dir string) error {
	end, err := openLogEnd(disk, dir)
	if err != nil {
		return err
	}
	return end.file.Close()
}

// IsAsArchived reports whether the metadata log comes from an archive, and no member has appended to it since.
func IsAsArchived(disk vfs.FS, dir string) (bool, error) {
	return storage.IsAsArchived(disk, path.Join(dir, logName))
}
