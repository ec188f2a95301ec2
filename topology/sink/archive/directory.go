package archive

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/leatlog/leat/internal/bucket"
	"github.com/leatlog/leat/internal/durable"
	"github.com/leatlog/leat/topology/sink"
)

// directory is a [store] in a file system. Each checkpoint is the name of an empty file among its partition's objects.
// Renaming that file swaps the checkpoint, because if two processes rename the same file, only one succeeds.
//
// Unlike a backup's directory, it needs no hard links, and lets the umask decide who may read the files.
type directory struct{ bucket.Directory }

func (d directory) path(name ...string) string {
	return filepath.Join(string(d.Directory), filepath.Join(name...))
}

func (d directory) Create(_ context.Context, name string, content *io.SectionReader) error {
	file, err := os.Create(d.path(name))
	if err != nil {
		return err
	}
	_, err = io.Copy(file, content)
	if err := errors.Join(err, file.Sync(), file.Close()); err != nil {
		return errors.Join(err, os.Remove(file.Name()))
	}
	return durable.SyncDir(filepath.Dir(file.Name()))
}

func (d directory) Move(_ context.Context, from, to string) error {
	source, target := d.path(from), d.path(to)
	if _, err := os.Stat(source); err != nil {
		return err
	}
	err := errors.Join(os.MkdirAll(filepath.Dir(target), 0o777), durable.SyncDir(d.path()))
	if err == nil {
		err = os.Rename(source, target)
	}
	if err == nil {
		return errors.Join(durable.SyncDir(filepath.Dir(target)), durable.SyncDir(filepath.Dir(source)))
	}
	if _, err := os.Stat(source); err != nil {
		return err
	}
	// The cause isn't wrapped. If another program has just removed the target's folder, the cause is fs.ErrNotExist, and
	// the caller would conclude that the file was already moved.
	return fmt.Errorf("publish %s: %v", target, err)
}

func (d directory) load(ctx context.Context, partition string) (checkpoint, error) {
	private := d.path(privateFolder, partition)
	entries, err := os.ReadDir(private)
	if errors.Is(err, fs.ErrNotExist) {
		if err = d.createPartition(partition); err == nil {
			entries, err = os.ReadDir(private)
		}
	}
	if err != nil {
		return checkpoint{}, err
	}
	entries = slices.DeleteFunc(entries, func(e fs.DirEntry) bool { return !strings.HasPrefix(e.Name(), checkpointPrefix) })
	if len(entries) != 1 { // a listing is not atomic, so this can also happen during a commit of another process
		return checkpoint{}, fmt.Errorf("directory %s has %d files %s* instead of one: if that persists, stop the app, and replace "+
			"the whole folder %s with the latest one, or delete it if that one is gone", private, len(entries), checkpointPrefix, privateFolder)
	}
	if err := durable.SyncDir(private); err != nil { // the process that renamed the checkpoint may have died before syncing
		return checkpoint{}, err
	}
	if old, ok := parseV02(entries[0].Name()); ok {
		return old.convert(ctx, d, partition)
	}
	return parseCheckpoint(entries[0].Name())
}

// createPartition atomically creates a partition's directory with its first checkpoint. This is safe against races,
// because a rename can't replace a non-empty directory.
func (d directory) createPartition(partition string) error {
	position, err := d.oldPosition(partition)
	if err != nil {
		return err
	}
	fresh := d.path(privateFolder, rand.Text())
	if err := os.MkdirAll(fresh, 0o777); err != nil {
		return err
	}
	defer os.RemoveAll(fresh)
	if err := errors.Join(os.WriteFile(filepath.Join(fresh, emptyAt(position).String()), nil, 0o666), durable.SyncDir(fresh)); err != nil {
		return err
	}
	if err := os.Rename(fresh, d.path(privateFolder, partition)); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	return errors.Join(durable.SyncDir(d.path(privateFolder)), durable.SyncDir(d.path()), durable.SyncDir(d.path("..")))
}

func (d directory) swap(_ context.Context, partition, old, next string) error {
	err := os.Rename(d.path(privateFolder, partition, old), d.path(privateFolder, partition, next))
	if errors.Is(err, fs.ErrNotExist) {
		return sink.ErrFenced
	}
	if err != nil {
		return err
	}
	return durable.SyncDir(d.path(privateFolder, partition))
}

func (directory) partitionFolder() string { return privateFolder }

// interval limits the cost of a trickle of records, because each batch rewrites a small chunk and syncs four times.
func (directory) interval() time.Duration { return time.Second }

func (d directory) scratchDir() string { return d.path(privateFolder) }
