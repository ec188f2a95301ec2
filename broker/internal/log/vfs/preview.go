package vfs

import (
	"errors"
	"io"
	"io/fs"
	"maps"
	"path"
	"slices"
	"sync"
)

// Preview reads another file system, and keeps all changes in memory. So a dry run can use the code of the real run. It
// needs memory only for the bytes that are written. The other file system's files must not change meanwhile.
type Preview struct {
	inner FS

	mu                 sync.Mutex
	absolute, relative *previewNode // where paths begin
}

var _ FS = (*Preview)(nil)

// previewNode is a file or a directory of a [Preview].
type previewNode struct {
	Info
	source string // its path in the inner file system, or empty if it is new

	entries map[string]*previewNode // the names that have been used so far; nil for a removed one

	kept     int64 // how many bytes at the start of source haven't been truncated
	writes   []previewWrite
	isLocked bool
}

// NewPreview returns a preview of inner.
func NewPreview(inner FS) *Preview {
	return &Preview{inner: inner, absolute: newPreviewNode("/", Info{IsDir: true}), relative: newPreviewNode(".", Info{IsDir: true})}
}

func newPreviewNode(source string, info Info) *previewNode {
	return &previewNode{Info: info, source: source, kept: info.Size, entries: map[string]*previewNode{}}
}

// find returns the node at a path. It returns nil if only the last element is missing. In both cases, dir is the parent.
func (p *Preview) find(name string) (node, dir *previewNode, err error) {
	name = path.Clean(name)
	switch name {
	case "/":
		return p.absolute, p.absolute, nil
	case ".":
		return p.relative, p.relative, nil
	}
	dir, _, err = p.find(path.Dir(name))
	if err != nil {
		return nil, nil, err
	}
	if dir == nil || !dir.IsDir {
		return nil, nil, pathError("stat", name, fs.ErrNotExist)
	}
	base := path.Base(name)
	if node, isKnown := dir.entries[base]; isKnown || dir.source == "" {
		return node, dir, nil
	}
	source := path.Join(dir.source, base)
	info, err := p.inner.Stat(source)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, dir, nil
	}
	if err != nil {
		return nil, nil, err
	}
	dir.entries[base] = newPreviewNode(source, info)
	return dir.entries[base], dir, nil
}

// existing is like find, but fails if the node is missing.
func (p *Preview) existing(op, name string) (node, dir *previewNode, err error) {
	node, dir, err = p.find(name)
	if err == nil && node == nil {
		err = pathError(op, name, fs.ErrNotExist)
	}
	return node, dir, err
}

// ensure returns the node at a path, and creates it if it is missing.
func (p *Preview) ensure(name string, info Info) (node *previewNode, isNew bool, err error) {
	node, dir, err := p.find(name)
	if err != nil || node != nil {
		return node, false, err
	}
	node = newPreviewNode("", info)
	dir.entries[path.Base(name)] = node
	return node, true, nil
}

// Create implements FS.
func (p *Preview) Create(name string) (File, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	node, isNew, err := p.ensure(name, Info{})
	if err != nil {
		return nil, err
	}
	if !isNew {
		return nil, pathError("create", name, fs.ErrExist)
	}
	return &previewFile{fs: p, node: node, name: name, isWritable: true}, nil
}

// Open implements FS.
func (p *Preview) Open(name string) (File, error) { return p.open(name, false) }

// OpenReadWrite implements FS.
func (p *Preview) OpenReadWrite(name string) (File, error) { return p.open(name, true) }

func (p *Preview) open(name string, isWritable bool) (File, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	node, _, err := p.existing("open", name)
	if err != nil {
		return nil, err
	}
	if node.IsDir {
		return nil, pathError("open", name, errors.New("is a directory"))
	}
	f := &previewFile{fs: p, node: node, name: name, isWritable: isWritable}
	if node.source != "" {
		f.inner, err = p.inner.Open(node.source)
		if err != nil {
			return nil, err
		}
	}
	return f, nil
}

// Remove implements FS.
func (p *Preview) Remove(name string) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	node, dir, err := p.existing("remove", name)
	if err != nil {
		return err
	}
	if node.IsDir {
		names, err := p.list(node)
		if err != nil {
			return err
		}
		if len(names) > 0 {
			return pathError("remove", name, errors.New("directory not empty"))
		}
	}
	dir.entries[path.Base(name)] = nil
	return nil
}

// RemoveAll implements FS.
func (p *Preview) RemoveAll(name string) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	_, dir, err := p.find(name)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	dir.entries[path.Base(name)] = nil
	return nil
}

// Rename implements FS.
func (p *Preview) Rename(from, to string) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	node, fromDir, err := p.existing("rename", from)
	if err != nil {
		return err
	}
	replaced, toDir, err := p.find(to)
	if err != nil {
		return err
	}
	if replaced != nil && replaced.IsDir {
		return pathError("rename", to, fs.ErrExist)
	}
	fromDir.entries[path.Base(from)] = nil
	toDir.entries[path.Base(to)] = node
	return nil
}

// MkdirAll implements FS.
func (p *Preview) MkdirAll(name string) error {
	name = path.Clean(name)
	if parent := path.Dir(name); parent != name {
		if err := p.MkdirAll(parent); err != nil {
			return err
		}
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	node, _, err := p.ensure(name, Info{IsDir: true})
	if err == nil && !node.IsDir {
		return pathError("mkdir", name, errors.New("not a directory"))
	}
	return err
}

// List implements FS.
func (p *Preview) List(dir string) ([]string, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	node, _, err := p.existing("list", dir)
	if err != nil {
		return nil, err
	}
	if !node.IsDir {
		return nil, pathError("list", dir, errors.New("not a directory"))
	}
	return p.list(node)
}

func (p *Preview) list(dir *previewNode) (names []string, err error) {
	if dir.source != "" {
		names, err = p.inner.List(dir.source)
	}
	names = slices.AppendSeq(names, maps.Keys(dir.entries))
	slices.Sort(names)
	return slices.DeleteFunc(slices.Compact(names), func(name string) bool {
		node, isKnown := dir.entries[name]
		return isKnown && node == nil
	}), err
}

// Stat implements FS.
func (p *Preview) Stat(name string) (Info, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	node, _, err := p.existing("stat", name)
	if err != nil {
		return Info{}, err
	}
	return node.Info, nil
}

// SyncDir implements FS.
func (*Preview) SyncDir(string) error { return nil }

// SyncAll implements FS.
func (*Preview) SyncAll(string) error { return nil }

// Lock implements FS. If the inner file system has the file, it takes the real lock.
func (p *Preview) Lock(name string) (io.Closer, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	node, _, err := p.ensure(name, Info{})
	switch {
	case err != nil:
		return nil, err
	case node.source != "":
		return p.inner.Lock(node.source)
	case node.isLocked:
		return nil, pathError("lock", name, ErrLocked)
	}
	node.isLocked = true
	return previewLock{p, node}, nil
}

type previewLock struct {
	fs   *Preview
	node *previewNode
}

func (l previewLock) Close() error {
	l.fs.mu.Lock()
	defer l.fs.mu.Unlock()
	l.node.isLocked = false
	return nil
}

// Space implements FS. A preview is never full.
func (*Preview) Space(string) (free, total uint64, err error) { return 1 << 60, 1 << 60, nil }
