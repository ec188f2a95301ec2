// Package olddir converts the data directories and archives of earlier releases, so that no other package meets their files.
//
//	written by                  what differs                                         converted in
//	1363a66 and afc7905         no leat.format, and three other files                unversioned.go
//	afc7905 to Leat 0.1         `leat broker backup` wrote archives with markers     archive.go
//
// Every step can be repeated, and the file that calls for a conversion changes last. So if the process is killed, the next
// one begins again. No step changes a record.
package olddir

import (
	"errors"
	"io/fs"

	"github.com/leatlog/leat/broker/internal/cluster/datadir"
	"github.com/leatlog/leat/broker/internal/log/storage"
	"github.com/leatlog/leat/broker/internal/log/vfs"
)

// Convert brings a data directory to today's format, and returns its identity, which is zero if the directory is new or
// missing. If the format is unknown, Convert returns an error and changes nothing. Call it before you lock the directory.
func Convert(env storage.Env, dir string) (datadir.Identity, error) {
	identity, isUnversioned, err := identify(env.FS, dir)
	if err != nil {
		return datadir.Identity{}, err
	}
	if err := acceptArchive(env.FS, dir); err != nil {
		return datadir.Identity{}, err
	}
	if isUnversioned {
		return identity, convertUnversioned(env, dir, identity)
	}
	return identity, nil
}

func exists(disk vfs.FS, name string) (bool, error) {
	_, err := disk.Stat(name)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	return err == nil, err
}
