package rescue

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/rs/zerolog"

	"github.com/leatlog/leat/internal/durable"
	"github.com/leatlog/leat/internal/pause"
	"github.com/leatlog/leat/state"
	"github.com/leatlog/leat/state/badger"
	"github.com/leatlog/leat/state/memory"
	"github.com/leatlog/leat/stream/internal/entity/catalog"
	"github.com/leatlog/leat/stream/internal/entity/eventlog"
	"github.com/leatlog/leat/stream/internal/health/status"
	"github.com/leatlog/leat/stream/internal/topics"
)

const (
	// asideDirectory is the subdirectory of the state directory for events that their topic lacks.
	asideDirectory = "set-aside"
	// closePoll is how often Open checks whether a store's previous user has closed it.
	closePoll = 10 * time.Millisecond
	// keepInMemory is how long a closed in-memory store is kept while its topic seems intact.
	keepInMemory = time.Minute
)

// tasksIn returns the tasks for which a state directory has an entity's events, following the layout that package
// badger documents. dir may be "".
func tasksIn(dir, entity string) (tasks []string, err error) {
	if dir == "" {
		return nil, nil
	}
	stores, err := fs.Glob(os.DirFS(dir), "*/"+catalog.HistoryStore(entity).Name)
	for _, store := range stores {
		tasks = append(tasks, path.Dir(store))
	}
	return tasks, err
}

// Copies is the [state.Backend] for a process's event stores. It wraps the real backend, and makes sure that neither
// closing nor clearing a store destroys the last copy of an event. It is safe for concurrent use.
type Copies struct {
	program Program
	backend state.Backend
	log     zerolog.Logger

	mu    sync.Mutex
	slots map[slotID]*slot
}

type slotID struct{ task, topic string }

// slot tracks a store that the process has opened at some time.
type slot struct {
	isOpen bool
	// kept is an in-memory store that its user closed at closedAt, or nil. Really closing it would drop its events.
	kept     state.Engine
	closedAt time.Time
}

// NewCopies wraps a backend, which the caller must close.
func NewCopies(p Program, backend state.Backend, log zerolog.Logger) *Copies {
	return &Copies{program: p, backend: backend, log: log, slots: map[slotID]*slot{}}
}

// Open implements state.Backend. If the store is open, it waits until the store has been closed. ctx also applies to
// the engine's Clear method.
func (c *Copies) Open(ctx context.Context, task string, spec state.Spec) (_ state.Engine, err error) {
	id := slotID{task, spec.Topic}
	engine, isFree := c.reserve(id)
	for !isFree {
		if !pause.For(ctx, closePoll) {
			return nil, fmt.Errorf("store %q of task %s is still in use: %w", spec.Name, task, ctx.Err())
		}
		engine, isFree = c.reserve(id)
	}
	if engine == nil {
		engine, err = c.backend.Open(ctx, task, spec)
	}
	if err != nil {
		c.release(id, nil)
		return nil, err
	}
	return &eventStore{Engine: engine, copies: c, id: id, opening: ctx}, nil
}

// reserve marks a store as open unless it already is, and returns its kept engine or nil.
func (c *Copies) reserve(id slotID) (kept state.Engine, isFree bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	previous := cmp.Or(c.slots[id], &slot{})
	c.slots[id] = &slot{isOpen: true}
	return previous.kept, !previous.isOpen
}

func (c *Copies) release(id slotID, kept state.Engine) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.slots[id] = &slot{kept: kept, closedAt: time.Now()}
}

// dropClosedBefore frees the in-memory stores that have been unused since a time.
func (c *Copies) dropClosedBefore(t time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for id, s := range c.slots {
		if s.kept != nil && !s.closedAt.After(t) {
			_ = s.kept.Close() // an in-memory store has nothing to flush
			delete(c.slots, id)
		}
	}
}

// Close implements state.Backend.
func (c *Copies) Close() error {
	c.dropClosedBefore(time.Now())
	return nil
}

// eachEvent calls each for all local events of an entity, including those of tasks that have moved away. If a store
// fails, it continues with the others. It may repeat some of a damaged store's events.
func (c *Copies) eachEvent(ctx context.Context, entity string, each func(event []byte) error) error {
	spec := catalog.HistoryStore(entity)
	tasks, err := tasksIn(c.program.StateDir, entity)
	failed := []error{err}
	c.mu.Lock()
	for id := range c.slots {
		if id.topic == spec.Topic && !slices.Contains(tasks, id.task) {
			tasks = append(tasks, id.task)
		}
	}
	c.mu.Unlock()
	read := func(task string) error {
		store, err := c.Open(ctx, task, spec)
		if err != nil {
			return err
		}
		return errors.Join(eventlog.EachStored(store, each), store.Close())
	}
	for _, task := range tasks {
		err := read(task)
		if errors.Is(err, state.ErrDamaged) { // the store will now skip the damage
			err = errors.Join(err, read(task))
		}
		failed = append(failed, err)
	}
	return errors.Join(failed...)
}

// ClearOutdated clears the stores on disk that come from a previous events topic. A task would clear its own store, but
// the events of a task that never returns to this process would go unnoticed.
func (c *Copies) ClearOutdated(ctx context.Context, ids *topics.IDs) error {
	disk, isOnDisk := c.backend.(*badger.Backend)
	if !isOnDisk {
		return nil
	}
	for _, o := range c.program.own() {
		tasks, err := tasksIn(c.program.StateDir, o.Name)
		if err != nil {
			return err
		}
		for _, task := range tasks {
			if at, isHeld := disk.Held(task, catalog.HistoryStore(o.Name).Name); !isHeld || at.Log.Matches(ids.LastID(o.Topic)) {
				continue
			}
			store, err := c.Open(ctx, task, catalog.HistoryStore(o.Name))
			if err != nil {
				return err
			}
			if err := errors.Join(store.Clear(), store.Close()); err != nil {
				return err
			}
		}
	}
	return nil
}

// eventStore is a store that [Copies] has opened.
type eventStore struct {
	state.Engine
	copies *Copies
	id     slotID
	// opening is the context that was passed to Open. A store is only cleared while its task or standby is opening.
	opening context.Context
}

// Close implements state.Engine.
func (s *eventStore) Close() error {
	if _, isInMemory := s.copies.backend.(*memory.Backend); isInMemory {
		s.copies.release(s.id, s.Engine)
		return nil
	}
	defer s.copies.release(s.id, nil)
	return s.Engine.Close()
}

// Clear implements state.Engine. It first sets aside the events that the topic lacks.
func (s *eventStore) Clear() error {
	_, hasCheckpoint := s.Position()
	if hasCheckpoint || s.Size() > 0 { // a damaged store has events but no checkpoint
		if err := s.setAside(); err != nil {
			return fmt.Errorf("save the local events that topic %s lacks: %w", s.id.topic, err)
		}
	}
	return s.Engine.Clear()
}

func (s *eventStore) setAside() error {
	p := s.copies.program
	i := slices.IndexFunc(p.own(), func(o catalog.Original) bool { return o.Topic == s.id.topic })
	log := &eventlog.Log{Client: p.Client, Entity: &p.Plan.Entities[i], Logger: s.copies.log}
	var file *os.File
	err := log.EachLacking(s.opening, s.Engine, func(event []byte) (err error) {
		if file == nil {
			file, err = createIn(s.copies.asideDirectory(), s.id.topic+"-*.jsonl")
			if err != nil {
				return err
			}
		}
		return eventlog.WriteLine(file, event)
	})
	if file == nil {
		return err
	}
	dir := s.copies.asideDirectory()
	if err := errors.Join(err, file.Sync(), file.Close(), durable.SyncDir(dir), durable.SyncDir(filepath.Dir(dir))); err != nil {
		return errors.Join(err, os.Remove(file.Name()))
	}
	s.copies.log.Error().Str("topic", s.id.topic).Str("file", file.Name()).
		Msg("a store held events that their topic lacks, so they were set aside: keep the file, and see the problem set-aside-events")
	return nil
}

func createIn(dir, pattern string) (*os.File, error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	return os.CreateTemp(dir, pattern)
}

func (c *Copies) asideDirectory() string {
	if c.program.StateDir == "" {
		return filepath.Join(os.TempDir(), c.program.App+"-"+asideDirectory)
	}
	return filepath.Join(c.program.StateDir, asideDirectory)
}

// problems returns a problem for each file of events that was set aside.
func (c *Copies) problems() (problems []status.Problem) {
	for _, o := range c.program.own() {
		files, _ := fs.Glob(os.DirFS(c.asideDirectory()), o.Topic+"-*.jsonl") // a topic's name can't make the pattern invalid
		if len(files) > 0 {
			detail := "the files are in " + c.asideDirectory()
			problems = append(problems, status.Problem{Kind: status.SetAsideEvents, Subject: o.Topic, Count: int64(len(files)), Detail: detail})
		}
	}
	return problems
}
