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

// FileCache limits the number of open files of the logs that share it. Files in use stay open. Of
// the others, it closes the least recently used. A file with unsynced data counts as in use,
// because only the descriptor that was open during a failed write-back reports the failure. Safe
// for concurrent use.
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

// handle is a file of a log. It is open only while it is in use or was used recently.
type handle struct {
	cache    *FileCache
	fs       vfs.FS
	dir      string
	base     int64
	suffix   string
	writable bool

	opening sync.Mutex // held while the file is being opened

	// Guarded by cache.mu. Invariant: next is set exactly while file is set and users is 0.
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
	open := h.fs.Open
	if h.writable {
		open = h.fs.OpenReadWrite
	}
	name := h.name()
	f, err := open(name)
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
	if h.next != nil {
		h.next.previous = h.previous
		h.previous.next = h.next
		h.next = nil
		h.previous = nil
	}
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

// release ends one use. Errors of closing a file do not matter, because everything durable has been
// synced.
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

// drop closes the file, at once or after its last use.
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

func (h *handle) detach() vfs.File {
	if h.next != nil {
		h.next.previous = h.previous
		h.previous.next = h.next
		h.next = nil
		h.previous = nil
	}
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

// makeDir creates a directory and its missing parents durably. It syncs all names on the path,
// because another process may have created the parents without a sync.
func makeDir(fsys vfs.FS, dir string) error {
	if err := fsys.MkdirAll(dir); err != nil {
		return err
	}
	return syncParents(fsys, dir)
}

// syncParents makes the names of a directory and its parents durable.
func syncParents(fsys vfs.FS, dir string) error {
	if err := fsys.SyncDir(path.Dir(dir)); err != nil {
		return err
	}
	for parent := path.Dir(dir); parent != path.Dir(parent); parent = path.Dir(parent) {
		if err := fsys.SyncDir(path.Dir(parent)); errors.Is(err, fs.ErrPermission) {
			return nil // not ours, and it existed before
		} else if err != nil {
			return err
		}
	}
	return nil
}
