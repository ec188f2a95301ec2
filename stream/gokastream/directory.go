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

// StorageBuilder stores goka's tables under dir, using Leat's storage engine. Pass the result to
// goka.WithStorageBuilder or goka.WithViewStorageBuilder. Only one builder at a time may use the directory, but all
// processors and views in a process can share that builder.
//
// The topic offset is checkpointed every 30 seconds. After a crash, goka rereads the topic from the last checkpoint.
// If a store is damaged, the builder logs a warning and goka rereads the whole topic.
//
// Unlike a [Guest], the builder can't detect that a topic was deleted and recreated. In that case, delete the
// directory yourself.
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
