package vfs

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"path"
	"slices"
	"strings"
	"sync"
)

// BlockSize is the granularity, in bytes, at which [Mem.Crash] keeps or loses unsynced data.
const BlockSize = 4096

// Mem is an in-memory file system that tracks what has been synced, so that Crash can simulate a power failure.
// Relative and absolute paths are equivalent. It is safe for concurrent use.
type Mem struct {
	mu      sync.Mutex
	root    *memDir
	pending []entryChange // directory entries that are not durable yet, in order
	locks   map[string]bool
}

var _ FS = (*Mem)(nil)

// memNode is a *memDir or a *memFile.
type memNode any

type memDir struct {
	entries map[string]memNode // what processes see
	durable map[string]memNode // what is on the disk
}

// memFile holds a file's contents. Open handles can keep using it after the file has been removed.
type memFile struct {
	data    contents // what processes see
	durable contents // what is on the disk
	dirty   map[int64]struct{}
}

// entryChange is an atomic update to directory entries. It sets dir[name] to node, or deletes the entry if node is
// nil. A rename also deletes fromDir[from].
type entryChange struct {
	dir, fromDir *memDir
	name, from   string
	node         memNode
}

func (c *entryChange) touches(dir *memDir) bool { return c.dir == dir || c.fromDir == dir }

func (c *entryChange) apply(entries func(*memDir) map[string]memNode) {
	if c.fromDir != nil {
		delete(entries(c.fromDir), c.from)
	}
	if c.node == nil {
		delete(entries(c.dir), c.name)
	} else {
		entries(c.dir)[c.name] = c.node
	}
}

func visible(d *memDir) map[string]memNode { return d.entries }
func onDisk(d *memDir) map[string]memNode  { return d.durable }

func newMemDir() *memDir {
	return &memDir{entries: map[string]memNode{}, durable: map[string]memNode{}}
}

// NewMem returns an empty file system.
func NewMem() *Mem { return &Mem{root: newMemDir(), locks: map[string]bool{}} }

func split(name string) []string {
	clean := strings.Trim(path.Clean("/"+name), "/")
	if clean == "" {
		return nil
	}
	return strings.Split(clean, "/")
}

func pathError(op, name string, err error) error {
	return &fs.PathError{Op: op, Path: name, Err: err}
}

// dir returns the directory with the given path elements.
func (m *Mem) dir(parts []string) (*memDir, error) {
	d := m.root
	for _, p := range parts {
		next, ok := d.entries[p].(*memDir)
		if !ok {
			return nil, fs.ErrNotExist
		}
		d = next
	}
	return d, nil
}

// parent returns the directory of name, and the last element of name.
func (m *Mem) parent(name string) (*memDir, string, error) {
	parts := split(name)
	if len(parts) == 0 {
		return nil, "", fs.ErrInvalid
	}
	d, err := m.dir(parts[:len(parts)-1])
	return d, parts[len(parts)-1], err
}

// change makes a directory update visible. SyncDir makes it durable.
func (m *Mem) change(c entryChange) {
	c.apply(visible)
	m.pending = append(m.pending, c)
}

// Create implements FS.
func (m *Mem) Create(name string) (File, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	d, base, err := m.parent(name)
	if err != nil {
		return nil, pathError("create", name, err)
	}
	if _, ok := d.entries[base]; ok {
		return nil, pathError("create", name, fs.ErrExist)
	}
	f := &memFile{}
	m.change(entryChange{dir: d, name: base, node: f})
	return &memHandle{fs: m, file: f, name: name, write: true}, nil
}

func (m *Mem) open(name string, write bool) (File, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	d, base, err := m.parent(name)
	if err != nil {
		return nil, pathError("open", name, err)
	}
	switch f := d.entries[base].(type) {
	case *memFile:
		return &memHandle{fs: m, file: f, name: name, write: write}, nil
	case *memDir:
		return nil, pathError("open", name, errors.New("is a directory"))
	}
	return nil, pathError("open", name, fs.ErrNotExist)
}

// Open implements FS.
func (m *Mem) Open(name string) (File, error) { return m.open(name, false) }

// OpenReadWrite implements FS.
func (m *Mem) OpenReadWrite(name string) (File, error) { return m.open(name, true) }

// Remove implements FS.
func (m *Mem) Remove(name string) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	d, base, err := m.parent(name)
	if err != nil {
		return pathError("remove", name, err)
	}
	node, ok := d.entries[base]
	if !ok {
		return pathError("remove", name, fs.ErrNotExist)
	}
	if sub, ok := node.(*memDir); ok && len(sub.entries) > 0 {
		return pathError("remove", name, errors.New("directory not empty"))
	}
	m.change(entryChange{dir: d, name: base})
	return nil
}

// RemoveAll implements FS. It removes entries one at a time, innermost first, so a crash can leave any part of the
// tree behind.
func (m *Mem) RemoveAll(name string) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	d, base, err := m.parent(name)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return pathError("removeall", name, err)
	}
	m.removeTree(d, base)
	return nil
}

func (m *Mem) removeTree(d *memDir, base string) {
	node, ok := d.entries[base]
	if !ok {
		return
	}
	if sub, ok := node.(*memDir); ok {
		for _, name := range slices.Sorted(maps.Keys(sub.entries)) {
			m.removeTree(sub, name)
		}
	}
	m.change(entryChange{dir: d, name: base})
}

// Rename implements FS.
func (m *Mem) Rename(from, to string) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	fromDir, fromBase, err := m.parent(from)
	if err != nil {
		return pathError("rename", from, err)
	}
	toDir, toBase, err := m.parent(to)
	if err != nil {
		return pathError("rename", to, err)
	}
	node, ok := fromDir.entries[fromBase]
	if !ok {
		return pathError("rename", from, fs.ErrNotExist)
	}
	if fromDir == toDir && fromBase == toBase {
		return nil
	}
	if _, isDir := toDir.entries[toBase].(*memDir); isDir {
		return pathError("rename", to, fs.ErrExist)
	}
	m.change(entryChange{dir: toDir, name: toBase, node: node, fromDir: fromDir, from: fromBase})
	return nil
}

// MkdirAll implements FS.
func (m *Mem) MkdirAll(name string) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	d := m.root
	for _, p := range split(name) {
		node, ok := d.entries[p]
		if !ok {
			node = newMemDir()
			m.change(entryChange{dir: d, name: p, node: node})
		}
		next, ok := node.(*memDir)
		if !ok {
			return pathError("mkdir", name, errors.New("not a directory"))
		}
		d = next
	}
	return nil
}

// List implements FS.
func (m *Mem) List(dir string) ([]string, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	d, err := m.dir(split(dir))
	if err != nil {
		return nil, pathError("list", dir, err)
	}
	return slices.Sorted(maps.Keys(d.entries)), nil
}

// Stat implements FS.
func (m *Mem) Stat(name string) (Info, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if _, err := m.dir(split(name)); err == nil {
		return Info{IsDir: true}, nil
	}
	d, base, err := m.parent(name)
	if err != nil {
		return Info{}, pathError("stat", name, err)
	}
	if f, ok := d.entries[base].(*memFile); ok {
		return Info{Size: f.data.size}, nil
	}
	return Info{}, pathError("stat", name, fs.ErrNotExist)
}

// SyncDir implements FS. If a file was renamed to another directory, a sync of either one makes the
// rename durable, with all earlier changes.
func (m *Mem) SyncDir(dir string) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	d, err := m.dir(split(dir))
	if err != nil {
		return pathError("syncdir", dir, err)
	}
	m.syncEntries(d)
	return nil
}

func (m *Mem) syncEntries(dir *memDir) {
	involved := []*memDir{dir}
	for grown := true; grown; {
		grown = false
		for _, c := range m.pending {
			if c.fromDir == nil || slices.Contains(involved, c.dir) == slices.Contains(involved, c.fromDir) {
				continue
			}
			involved = append(involved, c.dir, c.fromDir)
			grown = true
		}
	}
	kept := m.pending[:0]
	for _, c := range m.pending {
		if slices.ContainsFunc(involved, c.touches) {
			c.apply(onDisk)
		} else {
			kept = append(kept, c)
		}
	}
	clear(m.pending[len(kept):])
	m.pending = kept
}

// SyncAll implements FS.
func (m *Mem) SyncAll(dir string) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if _, err := m.dir(split(dir)); err != nil {
		return pathError("syncall", dir, err)
	}
	for _, c := range m.pending {
		c.apply(onDisk)
	}
	m.pending = nil
	m.walk(m.root, func(f *memFile) { f.sync() })
	return nil
}

func (m *Mem) walk(d *memDir, visit func(*memFile)) {
	for _, node := range d.entries {
		switch node := node.(type) {
		case *memDir:
			m.walk(node, visit)
		case *memFile:
			visit(node)
		}
	}
}

// Lock implements FS.
func (m *Mem) Lock(name string) (io.Closer, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	d, base, err := m.parent(name)
	if err != nil {
		return nil, pathError("lock", name, err)
	}
	key := strings.Join(split(name), "/")
	if m.locks[key] {
		return nil, pathError("lock", name, ErrLocked)
	}
	if _, ok := d.entries[base]; !ok {
		m.change(entryChange{dir: d, name: base, node: &memFile{}})
	}
	m.locks[key] = true
	return &memLock{fs: m, key: key}, nil
}

// Space implements FS. A Mem is never full. Use [Faulty] for that.
func (m *Mem) Space(string) (free, total uint64, err error) { return 1 << 40, 1 << 40, nil }

type memLock struct {
	fs   *Mem
	key  string
	once sync.Once
}

func (l *memLock) Close() error {
	l.once.Do(func() {
		l.fs.mu.Lock()
		defer l.fs.mu.Unlock()
		delete(l.fs.locks, l.key)
	})
	return nil
}

// String lists all files, for test failures.
func (m *Mem) String() string {
	m.mu.Lock()
	defer m.mu.Unlock()
	var b strings.Builder
	describe(&b, "", m.root)
	return b.String()
}

func describe(b *strings.Builder, prefix string, d *memDir) {
	for _, name := range slices.Sorted(maps.Keys(d.entries)) {
		switch node := d.entries[name].(type) {
		case *memDir:
			describe(b, prefix+name+"/", node)
		case *memFile:
			fmt.Fprintf(b, "%s%s %d bytes, %d un-synced blocks\n", prefix, name, node.data.size, len(node.dirty))
		}
	}
}
