package broker

import (
	"archive/tar"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"path"
	"path/filepath"
	"slices"
	"time"

	"github.com/leatlog/leat/broker/internal/cluster/quorum"
	"github.com/leatlog/leat/broker/internal/log/replica"
	"github.com/leatlog/leat/broker/internal/log/storage"
	"github.com/leatlog/leat/broker/internal/log/vfs"
)

// Marker files at the start and end of a backup archive. If both are present, the archive was fully extracted. The
// broker removes them when it first starts from the backup.
const (
	backupBegin = "backup.begin"
	backupEnd   = "backup.end"
)

// Backup writes the data directory to w as a tar archive, while the broker keeps serving clients. The archive is a
// point-in-time snapshot of all of this node's partitions, so transactions and committed offsets are consistent with
// the records. It also contains user credentials, so store it securely.
//
// To restore a backup, extract it into an empty directory. A node that belongs to a cluster must then be started with
// the setting rejoin.enable=true (see [Config.Set]).
//
// Backup fails if another backup is running, a partition is out of service, or a leader change truncates a partition
// during the backup. To cancel a backup, make w return an error.
func (b *Broker) Backup(w io.Writer) error {
	if !b.backingUp.TryLock() {
		return errors.New("backup: another backup is running: wait until it has finished")
	}
	defer b.backingUp.Unlock()
	out := tar.NewWriter(w)
	now := b.env.Now()
	err := b.backup(func(name string, size int64, content io.Reader) error {
		name, err := filepath.Rel(b.cfg.DataDir, name)
		if err == nil {
			err = out.WriteHeader(&tar.Header{Name: name, Size: size, Mode: 0o600, ModTime: now.Truncate(time.Second)})
		}
		if err == nil {
			_, err = io.CopyN(out, content, size)
		}
		return err
	})
	if err == nil {
		err = out.Close()
	}
	if err != nil {
		b.logger.Warn().Err(err).Msg("backup failed")
		return fmt.Errorf("backup: %w", err)
	}
	b.logger.Info().Stringer("took", b.env.Now().Sub(now).Round(time.Millisecond)).Msg("backup written")
	return nil
}

func (b *Broker) backup(archive storage.Archive) error {
	err := b.serving()
	b.node.Replicas.Each(func(r *replica.Replica) {
		if err == nil {
			err = r.Failure()
		}
	})
	if err != nil {
		return err
	}
	logs, err := b.directory.Backup()
	if err != nil {
		return err
	}
	defer logs.Close()
	// Snapshot the metadata after the logs, so that it covers every topic, leader epoch and producer ID in them.
	var meta quorum.Backup
	begun := make(chan error, 1)
	b.node.Quorum.Backup(func(q quorum.Backup, err error) { meta = q; begun <- err })
	if err := <-begun; err != nil {
		return err
	}
	defer meta.Log.Close()
	if !meta.Alone {
		meta.Files[path.Join(b.cfg.quorumDir(), quorum.OutdatedFile)] = fmt.Appendf(nil, "%v: it is the backup of a node in a cluster\n", quorum.ErrOutdated)
	}
	book, addresses, err := b.book.Backup(!meta.Alone)
	if err != nil {
		return err
	}
	meta.Files[book] = addresses
	identity := path.Join(b.cfg.DataDir, identityFile)
	meta.Files[identity], err = vfs.ReadFile(b.env.FS, identity)
	if err != nil {
		return err
	}

	if err := archive.Bytes(path.Join(b.cfg.DataDir, backupBegin), nil); err != nil {
		return err
	}
	for _, name := range slices.Sorted(maps.Keys(meta.Files)) {
		if err := archive.Bytes(name, meta.Files[name]); err != nil {
			return err
		}
	}
	for _, part := range []*storage.Backup{meta.Log, logs} {
		if err := part.Write(archive); err != nil {
			return err
		}
	}
	return archive.Bytes(path.Join(b.cfg.DataDir, backupEnd), nil)
}

// checkRestored rejects a partially extracted backup, whose missing partitions would look empty. It also rejects a
// backup that was extracted over an existing data directory, where newer segments, indexes and journal files would be
// mixed in.
func (b *Broker) checkRestored() error {
	disk := b.env.FS
	dir := b.cfg.DataDir
	if _, err := disk.Stat(path.Join(dir, backupBegin)); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if storage.WasOpened(disk, dir) {
		return fmt.Errorf("data directory %s contains a backup, and files of a broker that has run there before: "+
			"extract the backup into an empty directory, which has no hidden files either", dir)
	}
	if _, err := disk.Stat(path.Join(dir, backupEnd)); errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("data directory %s contains only a part of a backup: extract a complete one into an empty directory", dir)
	}
	for _, name := range []string{backupBegin, backupEnd} {
		if err := errors.Join(disk.Remove(path.Join(dir, name)), disk.SyncDir(dir)); err != nil {
			return fmt.Errorf("remove the backup's marker files: %w", err)
		}
	}
	return nil
}
