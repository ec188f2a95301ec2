package jsonl

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/leatlog/leat/internal/durable"
	"github.com/leatlog/leat/topology/sink"
)

// partition writes one partition's files.
//
// A file system has no transactions, but renames are atomic, and if two processes rename the same file, only one
// succeeds. So the partition's entire state is encoded in the name of an empty file, the checkpoint, and renaming
// that file is the commit. The checkpoint and the incomplete data file are in the directory .open/<partition>. These
// rules make delivery exactly-once:
//
//  1. Lines are synced to disk before the checkpoint includes them. Any bytes beyond the checkpoint's size are left
//     over from a crash, and are truncated.
//  2. A process modifies only files that it created. When it takes over a partition, it copies the committed bytes
//     to a new file. A predecessor that was suspended in mid-write can therefore only modify an abandoned file, and
//     its commit will fail.
//  3. The checkpoint marks a file as complete before the file is moved to its public name. Any process that finds
//     such a checkpoint retries the move. If the file is gone, it was already moved, even if another program has
//     since deleted it.
//  4. Checkpoint names never repeat, because each commit advances the position or completes a file.
//
// A file lock would avoid the copy in rule 2, but a suspended process would keep holding it and block the partition.
type partition struct {
	public, private string // the directories for complete files, and for the checkpoint and the open file
	name            string
	limits          limits
	// failpoint is called between the steps of a change, so that tests can crash or suspend a process there.
	failpoint func()
	// followsFormer is set once the partition's files under previous topic IDs are complete.
	followsFormer atomic.Bool

	mu         sync.Mutex
	checkpoint checkpoint // as last seen
	own        string     // the file that this process has created last
	listed     []string   // the data files that load found; commit deletes the abandoned ones
}

// checkpoint is the state of a partition.
type checkpoint struct {
	position int64
	// file names the latest data file, or is noFile. from is its starting position, and began is when its first line was
	// written, in milliseconds since the Unix epoch.
	file              string
	from, size, began int64
	complete          bool
}

const (
	privateDir       = ".open"
	checkpointPrefix = "position="
	checkpointFormat = checkpointPrefix + "%d,from=%d,size=%d,began=%d,complete=%t,file=%s"
	noFile           = "none"
)

func (m checkpoint) String() string {
	return fmt.Sprintf(checkpointFormat, m.position, m.from, m.size, m.began, m.complete, m.file)
}

func (m checkpoint) incomplete() bool { return m.file != noFile && !m.complete }

// lineEnd records where a line ends in a batch's text, and the position after that line's record.
type lineEnd struct {
	byte     int
	position int64
}

func newPartition(dir, name string, l limits) *partition {
	return &partition{public: dir, private: filepath.Join(dir, privateDir, name), name: name, limits: l, failpoint: func() {}, checkpoint: checkpoint{file: noFile}}
}

// position returns the stored position. Since the app calls it regularly, it also completes a file that has reached
// MaxAge.
func (p *partition) position(now time.Time) (int64, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if err := p.load(); err != nil {
		return 0, err
	}
	err := p.completeIfDue(now)
	return p.checkpoint.position, err
}

// write appends a batch's lines, with one commit per file that they span.
func (p *partition) write(from, to int64, text []byte, ends []lineEnd, now time.Time) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if err := p.load(); err != nil {
		return err
	}
	if p.checkpoint.position != from {
		return sink.ErrFenced
	}
	if len(ends) == 0 {
		next := p.checkpoint
		if next.complete { // forget the finished file, whose public name would change with the position
			next = checkpoint{file: noFile}
		}
		next.position = to
		return p.commit(next)
	}
	ends[len(ends)-1].position = to
	written := 0
	for i, end := range ends {
		next := p.checkpoint
		if !next.incomplete() {
			next = checkpoint{file: noFile, from: next.position, began: now.UnixMilli()}
		}
		if i < len(ends)-1 && next.size+int64(end.byte-written) < p.limits.bytes {
			continue
		}
		next.position = end.position
		next.complete = next.size+int64(end.byte-written) >= p.limits.bytes || p.tooOld(next, now)
		if err := p.store(next, text[written:end.byte]); err != nil {
			return err
		}
		written = end.byte
	}
	return nil
}

// close completes the file, unless another process has continued it.
func (p *partition) close() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	last := p.checkpoint
	if !last.incomplete() {
		return nil
	}
	if err := p.load(); err != nil || p.checkpoint != last {
		return err
	}
	last.complete = true
	if err := p.store(last, nil); !errors.Is(err, sink.ErrFenced) {
		return err
	}
	return nil
}

// complete finishes the current file, even if another process wrote it.
func (p *partition) complete() error {
	p.mu.Lock()
	err := p.load()
	p.mu.Unlock()
	if err != nil {
		return err
	}
	return p.close()
}

func (p *partition) tooOld(m checkpoint, now time.Time) bool {
	return now.Sub(time.UnixMilli(m.began)).Abs() >= p.limits.age // Abs, because the clock can jump back
}

func (p *partition) completeIfDue(now time.Time) error {
	next := p.checkpoint
	if !next.incomplete() || !p.tooOld(next, now) {
		return nil
	}
	next.complete = true
	return p.store(next, nil)
}

// load reads the checkpoint, or creates the first one.
func (p *partition) load() error {
	entries, err := os.ReadDir(p.private)
	if errors.Is(err, fs.ErrNotExist) {
		if err = p.create(); err == nil {
			entries, err = os.ReadDir(p.private)
		}
	}
	if err != nil {
		return err
	}
	var checkpoints []string
	p.listed = nil
	for _, e := range entries {
		if strings.HasPrefix(e.Name(), checkpointPrefix) {
			checkpoints = append(checkpoints, e.Name())
		} else {
			p.listed = append(p.listed, e.Name())
		}
	}
	if len(checkpoints) != 1 { // a listing is not atomic, so this can also happen during a commit of another process
		return fmt.Errorf("directory %s has %d files %s*: if that persists, restore the one that it must have", p.private, len(checkpoints), checkpointPrefix)
	}
	var m checkpoint
	if _, err := fmt.Sscanf(checkpoints[0], checkpointFormat, &m.position, &m.from, &m.size, &m.began, &m.complete, &m.file); err != nil {
		return fmt.Errorf("file %s in %s has an invalid name: %w", checkpoints[0], p.private, err)
	}
	p.checkpoint = m
	return p.publish()
}

// create atomically creates the directory with its first checkpoint. This is safe against races, because a rename
// can't replace a non-empty directory.
func (p *partition) create() error {
	parent := filepath.Dir(p.private)
	fresh := filepath.Join(parent, rand.Text())
	if err := os.MkdirAll(fresh, 0o777); err != nil {
		return err
	}
	defer os.RemoveAll(fresh)
	if err := errors.Join(os.WriteFile(filepath.Join(fresh, checkpoint{file: noFile}.String()), nil, 0o666), durable.SyncDir(fresh)); err != nil {
		return err
	}
	p.failpoint()
	if err := os.Rename(fresh, p.private); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	return errors.Join(durable.SyncDir(parent), durable.SyncDir(p.public), durable.SyncDir(filepath.Dir(p.public)))
}

// store appends text to next.file, and commits next with the new size.
func (p *partition) store(next checkpoint, text []byte) error {
	if next.file != p.own {
		if err := p.copyFile(next); err != nil {
			return err
		}
		next.file = p.own
	}
	f, err := os.OpenFile(filepath.Join(p.private, next.file), os.O_WRONLY, 0)
	if err != nil {
		return p.fencedOr(err)
	}
	p.failpoint()
	if err = checkSize(f, next.size); err == nil {
		_, err = f.WriteAt(text, next.size)
	}
	next.size += int64(len(text))
	if err == nil {
		err = errors.Join(f.Truncate(next.size), f.Sync())
	}
	if err := errors.Join(err, f.Close()); err != nil {
		return err
	}
	return p.commit(next)
}

// copyFile copies a checkpoint's committed bytes to a new file that this process owns.
func (p *partition) copyFile(m checkpoint) error {
	if p.own != "" && p.own != p.checkpoint.file {
		_ = os.Remove(filepath.Join(p.private, p.own)) // don't let failed attempts pile up on a full disk
	}
	p.own = rand.Text()
	to, err := os.Create(filepath.Join(p.private, p.own))
	if err != nil {
		return err
	}
	defer to.Close()
	p.failpoint()
	if m.size > 0 {
		from, err := os.Open(filepath.Join(p.private, m.file))
		if err != nil {
			return p.fencedOr(err)
		}
		defer from.Close()
		if err := checkSize(from, m.size); err != nil {
			return err
		}
		if _, err := io.CopyN(to, from, m.size); err != nil {
			return err
		}
	}
	return errors.Join(to.Sync(), durable.SyncDir(p.private))
}

// commit replaces the checkpoint, unless another process has done so since it was read.
func (p *partition) commit(next checkpoint) error {
	p.failpoint()
	if err := os.Rename(filepath.Join(p.private, p.checkpoint.String()), filepath.Join(p.private, next.String())); err != nil {
		return p.fencedOr(err)
	}
	p.checkpoint = next
	if err := durable.SyncDir(p.private); err != nil {
		return err
	}
	p.failpoint()
	// These files were created for checkpoints that no longer exist, so no process can commit them.
	for _, name := range p.listed {
		if name != next.file {
			_ = os.Remove(filepath.Join(p.private, name)) // if this fails, the next commit tries again
		}
	}
	p.listed = nil
	return p.publish()
}

// publish moves a complete file to its public name, unless it was already moved.
func (p *partition) publish() error {
	m := p.checkpoint
	file := filepath.Join(p.private, m.file)
	if !m.complete {
		return nil
	}
	if _, err := os.Stat(file); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err := durable.SyncDir(p.private); err != nil { // the process that renamed the checkpoint may have died before syncing
		return err
	}
	p.failpoint()
	err := os.Rename(file, filepath.Join(p.public, fmt.Sprintf("%s.%020d-%020d.jsonl", p.name, m.from, m.position)))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return errors.Join(durable.SyncDir(p.public), durable.SyncDir(p.private))
}

// fencedOr returns sink.ErrFenced if another process has changed the checkpoint, and err otherwise.
func (p *partition) fencedOr(err error) error {
	if _, missing := os.Stat(filepath.Join(p.private, p.checkpoint.String())); errors.Is(missing, fs.ErrNotExist) {
		return sink.ErrFenced
	}
	return err
}

// checkSize returns an error if a file is shorter than its checkpoint says.
func checkSize(f *os.File, size int64) error {
	info, err := f.Stat()
	if err == nil && info.Size() < size {
		return fmt.Errorf("file %s has %d bytes, but %d were written to it: restore it", f.Name(), info.Size(), size)
	}
	return err
}
