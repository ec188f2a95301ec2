package olddir

import (
	"errors"
	"fmt"

	"github.com/leatlog/leat/broker/internal/cluster/datadir"
	"github.com/leatlog/leat/broker/internal/cluster/node"
	"github.com/leatlog/leat/broker/internal/cluster/quorum"
	"github.com/leatlog/leat/broker/internal/log/storage"
	"github.com/leatlog/leat/broker/internal/log/vfs"
)

// identify reads a directory's identity, and reports whether a release without leat.format has written it. Apache Kafka's
// identity file looks the same, but only Leat has a formation record.
func identify(disk vfs.FS, dir string) (_ datadir.Identity, isUnversioned bool, _ error) {
	identity, refusal := datadir.ReadIdentity(disk, dir)
	if !errors.Is(refusal, datadir.ErrFormat) {
		return identity, false, refusal
	}
	identity, err := datadir.ReadUnversioned(disk, dir)
	if err != nil {
		return datadir.Identity{}, false, refusal
	}
	isLeat, err := quorum.HasFormation(disk, datadir.Quorum(dir))
	if err != nil || !isLeat {
		return datadir.Identity{}, false, errors.Join(refusal, err)
	}
	return identity, true, nil
}

// convertUnversioned converts the files that today's broker would take for damaged or lost. The metadata log is replicated, so
// the controller converts that: see its function convertOldVersion.
func convertUnversioned(env storage.Env, dir string, identity datadir.Identity) (err error) {
	lock, err := storage.Lock(env.FS, dir)
	if err != nil {
		return fmt.Errorf("convert data directory %s, which an earlier release wrote: %w", dir, err)
	}
	defer func() { err = errors.Join(err, lock.Close()) }()
	for _, step := range []func() error{
		func() error { return storage.RestoreOldJournal(env, dir) },
		func() error { return node.ConvertAddressBook(env.FS, dir) },
		func() error { return quorum.AddEndFile(env.FS, datadir.Quorum(dir)) },
		func() error { return identity.Write(env.FS, dir) },
	} {
		if err := step(); err != nil {
			return fmt.Errorf("convert data directory %s, which an earlier release wrote: %w", dir, err)
		}
	}
	env.Logger.Info().Str("directory", dir).Msg("converted the data directory of an earlier release")
	return nil
}
