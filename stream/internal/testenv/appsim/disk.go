package appsim

import (
	"context"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/state"
	"github.com/leatlog/leat/state/memory"
)

// appDisk is a host's state directory. It is only as durable as [state.Engine] promises: a reopened store contains
// its last checkpoint, plus an arbitrary number of later writes.
type appDisk struct {
	process string // the process ID stored on this disk, which survives restarts
	stores  map[string]*storeFile
}

// storeFile records every write to a store since the store was last cleared.
type storeFile struct {
	writes   []*state.Batch
	durable  int             // number of writes before the checkpoint
	position *state.Position // nil without a checkpoint
}

// diskBackend implements [state.Backend] for one process.
type diskBackend struct {
	*memory.Backend // has the contents of the open stores
	disk            *appDisk
	c               *cluster
}

func (d *appDisk) mount(c *cluster) *diskBackend { return &diskBackend{memory.New(), d, c} }

func (b *diskBackend) file(task, store string) *storeFile {
	name := task + "/" + store
	if b.disk.stores[name] == nil {
		b.disk.stores[name] = &storeFile{}
	}
	return b.disk.stores[name]
}

// checkpoints returns the sum of the changelog offsets from which a task's stores would resume restoring.
func (b *diskBackend) checkpoints(id plan.TaskID, stores []state.Spec) (sum uint64) {
	for _, spec := range stores {
		if at := b.file(id.String(), spec.Name).position; at != nil {
			sum += uint64(at.Offset)
		}
	}
	return sum
}

func (b *diskBackend) Open(ctx context.Context, task string, spec state.Spec) (state.Engine, error) {
	engine, err := b.Backend.Open(ctx, task, spec)
	if err != nil {
		return nil, err
	}
	f := b.file(task, spec.Name)
	s := b.c.s
	if s.Chance(500) {
		f.writes = f.writes[:f.durable+s.Random.IntN(len(f.writes)-f.durable+1)]
	}
	for _, batch := range f.writes {
		if err := engine.Apply(batch); err != nil {
			return nil, err
		}
	}
	if f.position != nil {
		err = engine.Checkpoint(*f.position)
	}
	return diskEngine{engine, f, b.c}, err
}

// diskEngine is a store in memory that also writes to its file.
type diskEngine struct {
	state.Engine
	file *storeFile
	c    *cluster
}

// Apply writes a batch, but occasionally simulates corruption instead. A corrupted store is empty when reopened.
func (e diskEngine) Apply(b *state.Batch) error {
	if !e.c.Healed() && e.c.s.Chance(5) {
		e.c.stats.StoresDamaged++
		*e.file = storeFile{}
		return state.ErrDamaged
	}
	return e.Load(b)
}

func (e diskEngine) Load(b *state.Batch) error {
	copied := &state.Batch{}
	for i := range b.Len() {
		switch op, key, value := b.Entry(i); op {
		case state.OpPut:
			copied.Put(key, value)
		case state.OpDelete:
			copied.Delete(key)
		case state.OpDeleteBefore:
			copied.DeleteBefore(key)
		}
	}
	e.file.writes = append(e.file.writes, copied)
	return e.Engine.Apply(b)
}

func (e diskEngine) Checkpoint(p state.Position) error {
	e.file.durable = len(e.file.writes)
	e.file.position = &p
	return e.Engine.Checkpoint(p)
}

func (e diskEngine) Clear() error {
	*e.file = storeFile{}
	return e.Engine.Clear()
}
