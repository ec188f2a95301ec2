package badger

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/rs/zerolog"

	"github.com/leatlog/leat/state"
)

// Config configures a [Backend]. Dir is required.
type Config struct {
	// Dir is the directory for the stores of one process of an app. It is created if it is missing.
	Dir string
	// Logger logs a warning for every store that must be rebuilt, and Badger's messages at debug
	// level. Default: no logging.
	Logger zerolog.Logger
	// MemoryBytes limits Badger's memory for all stores. Each new store gets up to half of the
	// rest. If nothing is left, stores are opened with the smallest memtables (17 MiB a store) and a
	// warning. Default 256 MiB, or an eighth of the disk if that is less.
	MemoryBytes int64
	// BufferBytes limits the write buffers of all stores. Default 256 MiB.
	BufferBytes int64
	// RestoreBytes limits the memory for sorting during restores, for all stores. Default 64 MiB.
	RestoreBytes int64
	// ReserveBytes is the disk space that must stay free. If other programs use it, all stores are
	// closed, and their methods return state.ErrNoSpace (see [Backend.Room]). Default 256 MiB, or a
	// tenth of the disk if that is less.
	ReserveBytes int64

	// diskSpace returns the free space and the size of the file system of a path. Tests replace it.
	diskSpace func(path string) (free, size int64, err error)
	// noCompactions lets tests copy the files of an open database.
	noCompactions bool
}

const (
	defaultMemoryBytes  = 256 << 20
	defaultBufferBytes  = 256 << 20
	defaultRestoreBytes = 64 << 20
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
	for _, setting := range []struct {
		name           string
		value          *int64
		defaultValue   int64
		smallestUseful int64
	}{
		{"MemoryBytes", &c.MemoryBytes, min(defaultMemoryBytes, max(1<<20, size/8)), 1 << 20},
		{"BufferBytes", &c.BufferBytes, defaultBufferBytes, 1},
		{"RestoreBytes", &c.RestoreBytes, defaultRestoreBytes, 1},
		{"ReserveBytes", &c.ReserveBytes, min(defaultReserveBytes, max(1, size/10)), 1},
	} {
		if *setting.value == 0 {
			*setting.value = setting.defaultValue
		}
		if *setting.value < setting.smallestUseful {
			return c, fmt.Errorf("badger: Config.%s is %d: it must be at least %d, or 0 for the default, %d",
				setting.name, *setting.value, setting.smallestUseful, setting.defaultValue)
		}
	}
	return c, nil
}

// Backend opens stores in a directory, which only one process can use at a time. Safe for
// concurrent use. Create it with [New].
type Backend struct {
	config Config
	lock   *os.File

	stores   atomic.Int64 // number of open stores
	buffered atomic.Int64 // size of their write buffers
	restores atomic.Int64 // number of restores that are sorting
	written  atomic.Bool  // since the last check of watch
	full     atomic.Pointer[error]

	stop, watched chan struct{} // stop ends watch, which then closes watched

	mu      sync.Mutex
	open    map[string]*engine // nil while a store is being opened
	memory  int64              // limit of the memory of the open stores
	reserve *os.File           // reserves as much disk space, if possible
	held    int64
	enough  int64 // free space at which Room returns nil again
	closed  bool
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
	reserve, err := os.OpenFile(filepath.Join(config.Dir, heldName), os.O_CREATE|os.O_WRONLY|os.O_TRUNC, 0o644)
	if err != nil {
		return nil, errors.Join(fmt.Errorf("badger: create the file that reserves disk space: %w", err), unlockFile(lock), lock.Close())
	}
	b := &Backend{
		config: config, lock: lock, open: map[string]*engine{}, reserve: reserve,
		stop: make(chan struct{}), watched: make(chan struct{}),
	}
	go b.watch()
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
	close(b.stop)
	<-b.watched // also waits for suspended stores
	return errors.Join(os.Remove(b.reserve.Name()), b.reserve.Close(), unlockFile(b.lock), b.lock.Close())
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
	memtable, err := b.register(id, dir, log)
	if err != nil {
		return nil, fmt.Errorf("badger: open store %q of task %q: %w", spec.Name, task, err)
	}
	e := &engine{
		backend: b, dir: dir, kind: spec.Kind, log: log, memtable: memtable, maxBuffer: maxBuffer(spec),
		release: func() { b.unregister(id, memtable) },
	}
	b.look() // includes the reserve for this store
	if err = b.Room(); err == nil {
		err = e.openVerified()
	}
	if err == nil {
		err = b.opened(id, e)
	}
	if err != nil {
		b.unregister(id, memtable)
		return nil, fmt.Errorf("badger: open store %q of task %q in %s: %w", spec.Name, task, dir, err)
	}
	return e, nil
}

// register marks the store as open and chooses the size of its memtables.
func (b *Backend) register(id, dir string, log zerolog.Logger) (memtable int64, err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.closed {
		return 0, state.ErrClosed
	}
	if _, open := b.open[id]; open {
		return 0, fmt.Errorf("%w: close it first", state.ErrOpen)
	}
	memtable = smallestMemtable
	for memtable < largestMemtable && memoryOf(memtable*2) <= (b.config.MemoryBytes-b.memory)/2 {
		memtable *= 2
	}
	// Badger reads a write-ahead log into one memtable, which must not be smaller than the one that
	// wrote it.
	for memtable < largestMemtable && memtable*2 < largestWriteAhead(databaseDir(dir)) {
		memtable *= 2
	}
	b.memory += memoryOf(memtable)
	b.open[id] = nil
	b.stores.Add(1)
	b.hold(b.memory)
	if b.memory > b.config.MemoryBytes {
		log.Warn().Int64("budget", b.config.MemoryBytes).Int64("needed", b.memory).Int("stores", len(b.open)).
			Msg("the open stores may need more memory than their budget: raise MemoryBytes or run more processes")
	}
	return memtable, nil
}

// opened allows the backend to suspend e. It fails if the disk became full in the meantime.
func (b *Backend) opened(id string, e *engine) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	if err := b.Room(); err != nil {
		return errors.Join(err, e.closeDatabase())
	}
	b.open[id] = e
	return nil
}

func (b *Backend) unregister(id string, memtable int64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	delete(b.open, id)
	b.stores.Add(-1)
	b.memory -= memoryOf(memtable)
	if b.held > b.memory {
		b.hold(b.memory)
	}
}

func databaseDir(dir string) string { return filepath.Join(dir, "badger") }

// largestWriteAhead returns the size of the largest write-ahead log in a database. It is twice the
// size of the memtable, unless Badger truncated it.
func largestWriteAhead(dir string) int64 {
	names, err := logs(dir)
	if err != nil {
		return 0 // there is no database yet, or opening it reports the error
	}
	var largest int64
	for _, name := range names {
		if info, err := os.Stat(filepath.Join(dir, name)); err == nil && strings.HasSuffix(name, writeAheadExt) {
			largest = max(largest, info.Size())
		}
	}
	return largest
}

// startOver removes the store and creates its directory again.
func startOver(dir string) error {
	// Remove the checkpoint first, because the other files are invalid without it.
	if err := removeCheckpoint(dir); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := os.RemoveAll(dir); err != nil {
		return err
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	return syncDirectory(filepath.Dir(dir))
}
