package archive

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"time"

	"github.com/leatlog/leat/internal/bucket"
	"github.com/leatlog/leat/topology/sink"
)

// store is the destination of an archive. Its changes are durable when they return.
type store interface {
	// These work as in [bucket.Mutable], but the name for Create must be new, and only Move is atomic.
	Create(ctx context.Context, name string, content *io.SectionReader) error
	ReadAll(ctx context.Context, name string) ([]byte, error)
	List(ctx context.Context, folder, after string) ([]bucket.Object, error)
	Delete(ctx context.Context, names []string) error
	Move(ctx context.Context, from, to string) error

	// load returns a partition's checkpoint. If there is none, it creates an empty one at position 0.
	load(ctx context.Context, partition string) (checkpoint, error)
	// swap replaces the text of a partition's checkpoint atomically. If that text isn't old, it returns [sink.ErrFenced].
	swap(ctx context.Context, partition, old, next string) error
	// partitionFolder has an entry for each partition with a checkpoint, possibly among other names.
	partitionFolder() string

	// interval is the time between two small batches of a partition.
	interval() time.Duration
	// scratchDir is the directory for temporary files, or "" for the operating system's.
	scratchDir() string
}

// maxObjectBytes leaves room for one more batch below S3's limit of 5 GiB per request.
const maxObjectBytes = 4 << 30

func openStore(location string, maxBytes int64) (store, error) {
	if location == "" {
		return nil, errors.New("the location is empty: use s3://BUCKET/PREFIX or a directory")
	}
	opened, err := bucket.Open(context.Background(), location)
	switch {
	case errors.Is(err, bucket.ErrNoS3):
		return nil, fmt.Errorf(`%w: add import _ "github.com/leatlog/leat/topology/sink/archive/s3archive"`, bucket.ErrNoS3)
	case err != nil:
		return nil, fmt.Errorf("open the location: %w", err)
	}
	if dir, ok := opened.(bucket.Directory); ok {
		return directory{dir}, nil
	}
	if maxBytes > maxObjectBytes {
		return nil, fmt.Errorf("MaxBytes is %d: use at most 4 GiB on S3", maxBytes)
	}
	return objectStore{opened.(bucket.Mutable)}, nil
}

// objectStore is a [store] on S3. Each checkpoint is the content of an object in checkpointFolder.
type objectStore struct{ bucket.Mutable }

const checkpointFolder = privateFolder + "checkpoints/"

func (s objectStore) load(ctx context.Context, partition string) (checkpoint, error) {
	name := checkpointFolder + partition
	text, err := s.ReadAll(ctx, name)
	if errors.Is(err, fs.ErrNotExist) {
		err = s.Create(ctx, name, sectionOf([]byte(emptyAt(0).String())))
		if err == nil || errors.Is(err, fs.ErrExist) {
			text, err = s.ReadAll(ctx, name)
		}
	}
	if err != nil {
		return checkpoint{}, err
	}
	return parseCheckpoint(string(text))
}

func (s objectStore) swap(ctx context.Context, partition, old, next string) error {
	err := s.Swap(ctx, checkpointFolder+partition, old, next)
	if errors.Is(err, fs.ErrExist) {
		return sink.ErrFenced
	}
	return err
}

func (objectStore) partitionFolder() string { return checkpointFolder }

// interval is long, because S3 charges for each of a batch's two uploads.
func (objectStore) interval() time.Duration { return 5 * time.Second }

func (objectStore) scratchDir() string { return "" }
