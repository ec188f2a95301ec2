package archive

import (
	"cmp"
	"context"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/leatlog/leat/internal/bucket"
)

// destination returns a target that keeps its files in dir. The target calls step before it accesses the store. If step
// returns an error, the access fails.
type destination func(dir string, step func() error, options ...Option) target[string, int64]

var destinations = map[string]destination{
	"directory": func(dir string, step func() error, options ...Option) target[string, int64] {
		to := newTarget(dir, options...)
		to.store = steppingStore{to.store, step, make(chan struct{}, 1)}
		return to
	},
	"bucket": func(dir string, step func() error, options ...Option) target[string, int64] {
		to := newTarget(dir, options...)
		to.store = steppingStore{objectStore{fakeBucket{bucket.Directory(dir)}}, step, make(chan struct{}, 1)}
		return to
	},
}

type steppingStore struct {
	store
	step func() error
	// busy admits one change at a time, so that no other change is half done during a step.
	busy chan struct{}
}

func (s steppingStore) run(ctx context.Context, access func() error) error {
	s.busy <- struct{}{}
	defer func() { <-s.busy }()
	if err := cmp.Or(s.step(), ctx.Err()); err != nil {
		return err
	}
	return access()
}

func (s steppingStore) Create(ctx context.Context, name string, content *io.SectionReader) error {
	return s.run(ctx, func() error { return s.store.Create(ctx, name, content) })
}

func (s steppingStore) ReadAll(ctx context.Context, name string) ([]byte, error) {
	if err := s.step(); err != nil {
		return nil, err
	}
	return s.store.ReadAll(ctx, name)
}

func (s steppingStore) List(ctx context.Context, folder, after string) ([]bucket.Object, error) {
	if folder == s.partitionFolder() { // Close sends this request by the clock, so it can't be a step
		return s.store.List(ctx, folder, after)
	}
	if err := s.step(); err != nil {
		return nil, err
	}
	return s.store.List(ctx, folder, after)
}

func (s steppingStore) Delete(ctx context.Context, names []string) error {
	return s.run(ctx, func() error { return s.store.Delete(ctx, names) })
}

func (s steppingStore) Move(ctx context.Context, from, to string) error {
	return s.run(ctx, func() error { return s.store.Move(ctx, from, to) })
}

func (s steppingStore) swap(ctx context.Context, partition, old, next string) error {
	return s.run(ctx, func() error { return s.store.swap(ctx, partition, old, next) })
}

// fakeBucket is a [bucket.Mutable] for one caller at a time. It doesn't sync, which keeps the tests quick.
type fakeBucket struct{ bucket.Directory }

func (b fakeBucket) path(name string) string { return filepath.Join(string(b.Directory), name) }

func (b fakeBucket) write(name string, data []byte) error {
	if err := os.MkdirAll(filepath.Dir(b.path(name)), 0o777); err != nil {
		return err
	}
	return os.WriteFile(b.path(name), data, 0o666)
}

func (b fakeBucket) Create(_ context.Context, name string, content *io.SectionReader) error {
	if _, err := os.Stat(b.path(name)); err == nil {
		return fs.ErrExist
	}
	data, err := io.ReadAll(content)
	if err != nil {
		return err
	}
	return b.write(name, data)
}

func (b fakeBucket) Swap(ctx context.Context, name, old, next string) error {
	current, err := b.ReadAll(ctx, name)
	if err != nil || string(current) != old {
		return cmp.Or(err, fs.ErrExist)
	}
	return b.write(name, []byte(next))
}

func (b fakeBucket) Move(ctx context.Context, from, to string) error {
	data, err := b.ReadAll(ctx, from)
	if err != nil {
		return err
	}
	return cmp.Or(b.write(to, data), b.Delete(ctx, []string{from}))
}
