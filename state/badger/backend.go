package badger

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"

	"github.com/leatlog/leat/internal/durable"
	"github.com/leatlog/leat/state"

	"golang.org/x/sync/semaphore"
)

// Config configures a [Backend]. Dir is required.
type Config struct {
	// Dir is the directory that holds this process's stores. It is created if it doesn't exist.
	Dir string
	// Logger logs a warning for every store that must be rebuilt. Default: no logging.
	Logger zerolog.Logger
	// MemoryBytes limits the total memory of all stores, including write buffers, indexes and spills in progress.
	// Each store needs up to 1 MiB, plus about 100 KiB for each GiB on disk. If that doesn't fit, the backend exceeds the
	// limit and logs a warning. Default: 512 MiB.
	MemoryBytes int64
	// ReserveBytes is the disk space that must stay free. If free space drops below it, all stores are closed, and their
	// methods return state.ErrNoSpace (see [Backend.Room]). Default: 256 MiB, or a tenth of the disk if that is less.
	ReserveBytes int64

	// diskSpace returns the free and total space of the file system that contains path. Tests replace it.
	diskSpace func(path string) (free, size int64, err error)
	// bufferBytes lets tests set the budget of the write buffers.
	bufferBytes int64
	// fanIn lets tests merge fewer runs than lookupFanIn.
	fanIn int
}

const (
	defaultMemoryBytes  = 512 << 20
	defaultReserveBytes = 256 << 20
)

func (c Config) withDefaults() (Config, error) {
	if c.Dir == "" {
		return c, errors.New("badger: Config.Dir is empty: set the directory that holds the stores")
	}
	if c.diskSpace == nil {
		c.diskSpace = diskSpace
	}
	if err := os.MkdirAll(c.Dir, 0o755); err != nil {
		return c, fmt.Errorf("badger: create the state directory: %w", err)
	}
	_, size, err := c.diskSpace(c.Dir)
	if err != nil {
		return c, fmt.Errorf("badger: look up the size of the disk of %s: %w", c.Dir, err)
	}
	if c.MemoryBytes < 0 || c.ReserveBytes < 0 {
		return c, fmt.Errorf("badger: Config.MemoryBytes is %d and Config.ReserveBytes is %d: use positive sizes, or 0 for the default",
			c.MemoryBytes, c.ReserveBytes)
	}
	c.MemoryBytes = cmp.Or(c.MemoryBytes, defaultMemoryBytes)
	c.ReserveBytes = cmp.Or(c.ReserveBytes, min(defaultReserveBytes, max(1, size/10)))
	return c, nil
}

// Backend opens stores in a directory, which only one process can use at a time. Safe for
// concurrent use. Create it with [New].
type Backend struct {
	config Config
	lock   *os.File

	buffered  atomic.Int64 // size of the write buffers
	runMemory atomic.Int64 // memory of the open runs
	warned    atomic.Bool  // the over-budget warning has been logged
	full      atomic.Pointer[error]
	// isReadingDisk is set while the process misses the page cache.
	isReadingDisk atomic.Bool
	readWait      atomic.Int64 // see ReadWait

	// spills and merges are semaphores that limit how many runs are written concurrently.
	spills chan struct{}
	merges *semaphore.Weighted

	stopWatching func()

	mu     sync.Mutex
	open   map[string]*engine // the open stores; an entry is nil while its store is still opening
	enough int64              // free space at which Room returns nil again
	closed bool
	// closedAt has the time at which each store was last closed, if that was after createdAt.
	closedAt  map[string]time.Time
	createdAt time.Time
}

var _ state.Backend = (*Backend)(nil)

// New locks the directory and returns its [Backend].
func New(config Config) (*Backend, error) {
	config, err := config.withDefaults()
	if err != nil {
		return nil, err
	}
	path := filepath.Join(config.Dir, "LOCK")
	lock, err := os.OpenFile(path, os.O_CREATE|os.O_RDWR, 0o644)
	if err != nil {
		return nil, fmt.Errorf("badger: open the lock file: %w", err)
	}
	if err := lockFile(lock); err != nil {
		return nil, errors.Join(fmt.Errorf("badger: lock %s: %w: another process uses this state directory: "+
			"stop it or choose another directory", path, err), lock.Close())
	}
	b := &Backend{config: config, lock: lock, open: map[string]*engine{}, closedAt: map[string]time.Time{}, createdAt: time.Now()}
	spills, merges := b.writers()
	b.spills = make(chan struct{}, spills)
	b.merges = semaphore.NewWeighted(int64(merges))
	b.stopWatching = b.watch()
	return b, nil
}

// Close unlocks the directory. It fails if a store is open.
func (b *Backend) Close() error {
	b.mu.Lock()
	if b.closed {
		b.mu.Unlock()
		return state.ErrClosed
	}
	if len(b.open) > 0 {
		defer b.mu.Unlock()
		return fmt.Errorf("badger: close the backend: %d stores are open: close them first", len(b.open))
	}
	b.closed = true
	b.mu.Unlock()
	b.stopWatching() // this waits for the watcher, which may still be suspending stores
	return errors.Join(unlockFile(b.lock), b.lock.Close())
}

// Open implements state.Backend. It ignores spec.InMemory, because the caller chooses the backend.
func (b *Backend) Open(ctx context.Context, task string, spec state.Spec) (state.Engine, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	if err := spec.Validate(); err != nil {
		return nil, err
	}
	if task == "" || strings.Trim(task, "0123456789abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ_-") != "" {
		return nil, fmt.Errorf("badger: open store %q: invalid task %q: use letters, digits, '_' and '-'",
			spec.Name, task)
	}
	id := filepath.Join(task, spec.Name)
	dir := filepath.Join(b.config.Dir, id)
	log := b.config.Logger.With().Str("task", task).Str("store", spec.Name).Logger()
	if err := b.register(id); err != nil {
		return nil, fmt.Errorf("badger: open store %q of task %q: %w", spec.Name, task, err)
	}
	e := &engine{backend: b, dir: dir, spec: spec, log: log, release: func() { b.unregister(id) }}
	b.checkSpace()
	err := b.Room()
	if err == nil {
		err = e.openVerified(ctx)
	}
	if err == nil {
		if err = b.opened(id, e); err != nil {
			e.unload()
		}
	}
	if err != nil {
		b.unregister(id)
		return nil, fmt.Errorf("badger: open store %q of task %q in %s: %w", spec.Name, task, dir, err)
	}
	e.writing.Lock()
	defer e.writing.Unlock()
	if e.failed == nil {
		_ = e.trim() // enforce the memory budget; if the error persists, the next write reports it
	}
	return e, nil
}

// register marks the store as open.
func (b *Backend) register(id string) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.closed {
		return state.ErrClosed
	}
	if _, open := b.open[id]; open {
		return fmt.Errorf("%w: close it first", state.ErrOpen)
	}
	b.open[id] = nil
	return nil
}

// opened registers e, so that the backend can suspend it or shrink its buffer. It fails if the disk filled up while e
// was being opened.
func (b *Backend) opened(id string, e *engine) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	if err := b.Room(); err != nil {
		return err
	}
	b.open[id] = e
	return nil
}

func (b *Backend) unregister(id string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	delete(b.open, id)
	b.closedAt[id] = time.Now()
}

// startOver removes the store and creates its directory again.
func startOver(dir string) error {
	// Remove the checkpoint first, so that a crash can't leave a checkpoint that lists missing files.
	if err := removeCheckpoint(dir); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := os.RemoveAll(dir); err != nil {
		return err
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	return durable.SyncDir(filepath.Dir(dir))
}
