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

// The first and the last file of a backup. Together they show that it was extracted completely. The first start removes them.
const (
	backupBegin = "backup.begin"
	backupEnd   = "backup.end"
)

// Backup writes the data directory to w as a tar archive, while the broker continues to serve clients.
// The archive has all partitions of this node as they were at one instant during the call, so transactions
// and the offsets of groups match the records. It also contains the credentials of users. To restore it,
// extract it into an empty directory. A node of a cluster must then start with [Config.Rejoin].
//
// Backup fails if another one is running, if a partition is out of service, or if a change of its leader
// truncates one. To stop a backup, let w return an error.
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
	// The metadata comes second, so that it knows all topics, leader epochs and producer ids in the logs.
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

// checkRestored refuses a directory with only a part of a backup, whose missing partitions would look empty. It also refuses a backup
// that was extracted over the files of a broker, whose later segments, indexes and journal would mix with it.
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
			return fmt.Errorf("begin to use the backup: %w", err)
		}
	}
	return nil
}
