package vfs

import (
	"errors"
	"io/fs"
	"path"
)

// SyncTree makes a directory's contents durable, including files that another program has written.
func SyncTree(disk FS, dir string) error {
	if err := disk.SyncAll(dir); !errors.Is(err, errors.ErrUnsupported) {
		return err
	}
	return syncEach(disk, dir)
}

func syncEach(disk FS, name string) error {
	info, err := disk.Stat(name)
	if err != nil {
		return err
	}
	if !info.IsDir {
		f, err := disk.Open(name)
		if err != nil {
			return err
		}
		return errors.Join(f.Sync(), f.Close())
	}
	names, err := disk.List(name)
	if err != nil {
		return err
	}
	for _, base := range names {
		err := syncEach(disk, path.Join(name, base))
		isForeign := errors.Is(err, fs.ErrPermission) || errors.Is(err, errors.ErrUnsupported) // lost+found, or a socket
		if err != nil && !isForeign {
			return err
		}
	}
	return disk.SyncDir(name)
}
