package gokastream

import (
	"context"
	"errors"
	"sync"

	"github.com/lovoo/goka/storage"
	"github.com/rs/zerolog"

	"github.com/leatlog/leat/state"
	"github.com/leatlog/leat/state/badger"
)

// StorageBuilder keeps goka's tables below a directory, in the stores that Leat's own apps use. Pass it to
// goka.WithStorageBuilder or goka.WithViewStorageBuilder. One builder at a time may use the directory, and
// a process may share its builder between all processors and views.
//
// After a crash, a store has what it had at its last checkpoint, at most 30 s before, and goka reads the
// rest of the topic again. A damaged store starts empty, which is logged, and goka reads the whole topic.
//
// Delete the directory if a topic was deleted and created again: the builder does not notice that. A
// [Guest] does.
func StorageBuilder(dir string, log zerolog.Logger) storage.Builder {
	unknown := func(context.Context, string) (state.LogID, error) { return state.LogID{}, nil }
	d := directory{config: badger.Config{Dir: dir, Logger: log}}
	return storageBuilder(d.openStore, unknown)
}

// directory locks its files only while a store is open, because goka never closes a storage.Builder.
type directory struct {
	config badger.Config

	mu      sync.Mutex
	backend *badger.Backend // nil if no store is open
	open    int
}

func (d *directory) openStore(ctx context.Context, task string, spec state.Spec) (state.Engine, error) {
	backend, err := d.take()
	if err != nil {
		return nil, err
	}
	engine, err := backend.Open(ctx, task, spec)
	if err != nil {
		return nil, errors.Join(err, d.release())
	}
	return directoryEngine{engine, d}, nil
}

func (d *directory) take() (_ *badger.Backend, err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.backend == nil {
		d.backend, err = badger.New(d.config)
		if err != nil {
			d.backend = nil
			return nil, err
		}
	}
	d.open++
	return d.backend, nil
}

func (d *directory) release() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.open--
	if d.open > 0 {
		return nil
	}
	backend := d.backend
	d.backend = nil
	return backend.Close()
}

// directoryEngine is an engine that releases its directory when it is closed.
type directoryEngine struct {
	state.Engine
	directory *directory
}

// Close implements state.Engine.
func (e directoryEngine) Close() error { return errors.Join(e.Engine.Close(), e.directory.release()) }
