package bucket

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/leatlog/leat/internal/background"
	"github.com/leatlog/leat/internal/durable"
)

// Directory is a [Bucket] in a directory, which is created when the first object is. Its file system must support hard
// links. In a cluster, all nodes must mount the same directory.
type Directory string

const (
	// temporaryPrefix marks a file that is still being written.
	temporaryPrefix = ".writing-"
	// abandonedAfter is the time without a write after which such a file must have been left behind by a crash.
	abandonedAfter = time.Hour
)

func (d Directory) path(name string) string {
	return filepath.Join(string(d), filepath.FromSlash(name))
}

// Create implements [Bucket].
func (d Directory) Create(ctx context.Context, name string, content *io.SectionReader) error {
	_, err := UnlessDone(ctx, func() (struct{}, error) { return struct{}{}, createFile(d.path(name), content) })
	return err
}

func createFile(name string, content io.Reader) error {
	folder := filepath.Dir(name)
	if err := makeFolder(folder); err != nil {
		return err
	}
	file, err := os.CreateTemp(folder, temporaryPrefix)
	if err != nil {
		return err
	}
	defer os.Remove(file.Name())
	_, err = io.Copy(file, content)
	if err := errors.Join(err, file.Sync(), file.Close()); err != nil {
		return err
	}
	// Unlike a rename, a link fails if the name is taken.
	if err := os.Link(file.Name(), name); err != nil {
		return err
	}
	return durable.SyncDir(folder)
}

// makeFolder durably creates a folder and its missing parents. Only their owner may read them, because a backup
// contains all records and credentials.
func makeFolder(folder string) error {
	if _, err := os.Stat(folder); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	parent := filepath.Dir(folder)
	if err := makeFolder(parent); err != nil {
		return err
	}
	if err := os.Mkdir(folder, 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	return durable.SyncDir(parent)
}

// ReadAll implements [Bucket].
func (d Directory) ReadAll(ctx context.Context, name string) ([]byte, error) {
	return UnlessDone(ctx, func() ([]byte, error) { return os.ReadFile(d.path(name)) })
}

// ReadAt implements [Bucket]. If ctx ends the call, the read may still write to buffer.
func (d Directory) ReadAt(ctx context.Context, name string, buffer []byte, position int64) error {
	_, err := UnlessDone(ctx, func() (int, error) {
		file, err := os.Open(d.path(name))
		if err != nil {
			return 0, err
		}
		defer file.Close()
		return file.ReadAt(buffer, position)
	})
	if errors.Is(err, io.EOF) {
		return io.ErrUnexpectedEOF
	}
	return err
}

// List implements [Bucket]. It also removes abandoned temporary files, which might contain erased keys.
func (d Directory) List(ctx context.Context, folder, after string) ([]Object, error) {
	return UnlessDone(ctx, func() ([]Object, error) { return d.list(folder, after) })
}

func (d Directory) list(folder, after string) ([]Object, error) {
	entries, err := os.ReadDir(d.path(folder))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	var objects []Object
	for _, entry := range entries {
		name := folder + entry.Name()
		temporary := strings.HasPrefix(entry.Name(), temporaryPrefix)
		if name <= after && !temporary {
			continue
		}
		switch info, err := entry.Info(); {
		case errors.Is(err, fs.ErrNotExist): // it was deleted in the meantime
		case err != nil:
			return nil, err
		case !temporary:
			objects = append(objects, Object{Name: name, Size: info.Size()})
		case time.Since(info.ModTime()) > abandonedAfter:
			_ = os.Remove(d.path(name)) // a reader may lack the permission, and the writer will try again
		}
	}
	return objects, nil
}

// Delete implements [Bucket].
func (d Directory) Delete(ctx context.Context, names []string) error {
	_, err := UnlessDone(ctx, func() (struct{}, error) {
		for _, name := range names {
			if err := os.Remove(d.path(name)); err != nil && !errors.Is(err, fs.ErrNotExist) {
				return struct{}{}, err
			}
		}
		return struct{}{}, nil
	})
	return err
}

// KeepsDeleted implements [Bucket]. File system snapshots can't be detected, so it always returns false.
func (Directory) KeepsDeleted(context.Context) (bool, error) { return false, nil }

// UnlessDone runs a file operation, but stops waiting for it when ctx is done. A network file system can hang forever,
// and that must not keep a process from stopping.
func UnlessDone[T any](ctx context.Context, operation func() (T, error)) (none T, err error) {
	if err := ctx.Err(); err != nil {
		return none, err
	}
	var value T
	var failure error
	if err := background.Await(ctx, func() { value, failure = operation() }); err != nil {
		return none, err
	}
	return value, failure
}
