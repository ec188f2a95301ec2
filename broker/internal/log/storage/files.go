package storage

import (
	"errors"
	"fmt"
	"io/fs"
	"path"
	"sync"

	"github.com/leatlog/leat/broker/internal/log/vfs"
)

// DefaultOpenFiles is the default limit of a [FileCache].
const DefaultOpenFiles = 2048

// DefaultJournalLogs is the default of Env.JournalLogs.
const DefaultJournalLogs = DefaultOpenFiles / 4

// FileCache limits the number of files that a set of logs keeps open, by closing the least recently used idle files.
// A file with unsynced data is never idle, because a write-back error is only reported to descriptors that were open
// at the time. A FileCache is safe for concurrent use.
type FileCache struct {
	limit int

	mu   sync.Mutex
	open int    // number of open files, in use or idle
	idle handle // head of the ring of idle files, most recently used first
}

// NewFileCache returns a cache that closes idle files while more than limit files are open.
func NewFileCache(limit int) *FileCache {
	c := &FileCache{limit: limit}
	c.idle.next = &c.idle
	c.idle.previous = &c.idle
	return c
}

// Open returns the number of open files.
func (c *FileCache) Open() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.open
}

// handle refers to one of a log's files. The file is opened on demand, and may be closed while idle.
type handle struct {
	cache  *FileCache
	fs     vfs.FS
	dir    string
	base   int64
	suffix string

	opening sync.Mutex // held while the file is being opened

	// Guarded by cache.mu. next is non-nil if and only if the file is open and has no users.
	file           vfs.File
	users          int
	gone           bool // removed: close after the last use
	next, previous *handle
}

// name builds the path when it is needed, because most files are never opened.
func (h *handle) name() string { return path.Join(h.dir, segmentName(h.base, h.suffix)) }

// acquire opens the file if necessary. It stays open until release.
func (h *handle) acquire() (vfs.File, error) {
	if f := h.take(); f != nil {
		return f, nil
	}
	h.opening.Lock()
	defer h.opening.Unlock()
	if f := h.take(); f != nil {
		return f, nil
	}
	name := h.name()
	f, err := h.fs.OpenReadWrite(name)
	if err != nil {
		return nil, fmt.Errorf("storage: open %s: %w", name, err)
	}
	h.adopt(f)
	return f, nil
}

// take returns the file if it is open, and counts the caller as a user.
func (h *handle) take() vfs.File {
	h.cache.mu.Lock()
	defer h.cache.mu.Unlock()
	if h.file == nil {
		return nil
	}
	h.leaveIdleList()
	h.users++
	return h.file
}

// adopt takes ownership of an open file, with the caller as its user.
func (h *handle) adopt(f vfs.File) {
	c := h.cache
	c.mu.Lock()
	h.file = f
	h.gone = false
	h.users++
	c.open++
	victim := c.evict()
	c.mu.Unlock()
	closeFile(victim)
}

// release undoes one call to acquire. Errors from closing the file are ignored, because anything that must be durable
// has already been synced.
func (h *handle) release() {
	c := h.cache
	c.mu.Lock()
	h.users--
	var victim vfs.File
	if h.users == 0 {
		if h.gone {
			victim = h.detach()
		} else {
			h.next = c.idle.next
			h.previous = &c.idle
			h.next.previous = h
			h.previous.next = h
			victim = c.evict()
		}
	}
	c.mu.Unlock()
	closeFile(victim)
}

// drop closes the file as soon as it has no users.
func (h *handle) drop() {
	h.cache.mu.Lock()
	var victim vfs.File
	if h.file != nil {
		if h.users > 0 {
			h.gone = true
		} else {
			victim = h.detach()
		}
	}
	h.cache.mu.Unlock()
	closeFile(victim)
}

// evict returns an idle file to close, if too many files are open.
func (c *FileCache) evict() vfs.File {
	if last := c.idle.previous; c.open > c.limit && last != &c.idle {
		return last.detach()
	}
	return nil
}

// leaveIdleList removes the handle from the cache's list of idle files, if it is there. The caller holds the cache's lock.
func (h *handle) leaveIdleList() {
	if h.next != nil {
		h.next.previous = h.previous
		h.previous.next = h.next
		h.next = nil
		h.previous = nil
	}
}

func (h *handle) detach() vfs.File {
	h.leaveIdleList()
	f := h.file
	h.file = nil
	h.cache.open--
	return f
}

func closeFile(f vfs.File) {
	if f != nil {
		f.Close()
	}
}

// makeDir durably creates a directory and any missing parents. It syncs all ancestors, because another process may
// have created them without syncing.
func makeDir(fsys vfs.FS, dir string) error {
	if err := fsys.MkdirAll(dir); err != nil {
		return err
	}
	return syncParents(fsys, dir)
}

// syncParents syncs each ancestor of dir, so that the path to dir survives a crash.
func syncParents(fsys vfs.FS, dir string) error {
	if err := fsys.SyncDir(path.Dir(dir)); err != nil {
		return err
	}
	for parent := path.Dir(dir); parent != path.Dir(parent); parent = path.Dir(parent) {
		if err := fsys.SyncDir(path.Dir(parent)); errors.Is(err, fs.ErrPermission) {
			return nil // we can't have created a directory that we may not open, so it needs no sync
		} else if err != nil {
			return err
		}
	}
	return nil
}

// writeFile writes a small file. If durably is true, it replaces the file atomically, and syncs it and the directory.
func writeFile(disk vfs.FS, dir, name string, data []byte, durably bool) error {
	if durably {
		return vfs.ReplaceFile(disk, dir, name, data)
	}
	return vfs.WriteFile(disk, path.Join(dir, name), data, false)
}

// decodeFile reads and decodes a small file. If the file is missing or damaged, it returns the zero value, and invalid says
// why. An I/O error is returned in err instead, because the file may well be valid.
func decodeFile[T any](disk vfs.FS, name string, limit int64, decode func([]byte) (T, error)) (value T, invalid, err error) {
	data, err := vfs.ReadSmallFile(disk, name, limit)
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, vfs.ErrTooLarge) {
		return value, err, nil
	} else if err != nil {
		return value, nil, err
	}
	decoded, invalid := decode(data)
	if invalid != nil {
		return value, invalid, nil
	}
	return decoded, nil, nil
}

// isDamaged reports whether decodeFile has found a file that exists, but is invalid.
func isDamaged(invalid error) bool { return invalid != nil && !errors.Is(invalid, fs.ErrNotExist) }

// remove removes those of the log's named files that exist, in order.
func (l *Log) remove(names ...string) error {
	for _, name := range names {
		if err := l.fs.Remove(l.path(name)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}
