package storage

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/leatlog/leat/internal/pause"
)

// A deleted log's directory is renamed to <log>.<32 hex digits>-delete, as in Kafka. The first 24 digits come from
// the topic ID, and the last 8 are a counter. The log's name is shortened if the file name would be too long.
const (
	deletedSuffix   = "-delete"
	deletedDigits   = 8 // digits in the counter
	maxFileName     = 255
	maxDeletedStart = maxFileName - len(".") - 32 - len(deletedSuffix)
)

func deletedName(log string, id [16]byte, n uint32) string {
	return fmt.Sprintf("%s.%x%0*x%s", log[:min(len(log), maxDeletedStart)], id[:12], deletedDigits, n, deletedSuffix)
}

// parseDeleted reports whether name belongs to a deleted log, and returns the counter in it.
func parseDeleted(name string) (n uint32, ok bool) {
	rest, ok := strings.CutSuffix(name, deletedSuffix)
	if !ok {
		return 0, false
	}
	number, err := strconv.ParseUint(rest[max(0, len(rest)-deletedDigits):], 16, 32)
	if err != nil {
		return 0, true // Kafka chose this name, so it has no counter
	}
	return uint32(number), true
}

// Delete removes a log. It renames the directory immediately and removes it in the background. Readers can finish
// with the files that they have open. It is not an error if the log doesn't exist.
//
// Until the data directory is next synced, a crash can undo the rename. [Directory.Log] then recognizes the old log
// by its topic ID. If a new log is created under the same name, its first sync also makes the rename durable, so the
// old log can never displace acknowledged records.
func (d *Directory) Delete(topic string, partition int32) error {
	name := logDirName(topic, partition)
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.closed {
		return fmt.Errorf("%w: %s", ErrClosed, d.root)
	}
	if l, ok := d.logs[name]; ok {
		l.abandon()
		delete(d.logs, name)
	}
	dir := path.Join(d.root, name)
	id, err := d.readTopicID(name)
	if err != nil {
		id = [16]byte{}
	}
	d.deletes++
	target := path.Join(d.root, deletedName(name, id, d.deletes))
	err = d.env.FS.Rename(dir, target)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("storage: delete %s: %w", dir, err)
	}
	d.remover.add(target)
	return nil
}

// removalPause is the delay between directory removals. The file system frees the blocks in its next commit, and
// every fsync waits for that. Removing 5,000 logs at once would stall startup and all appends for seconds.
const removalPause = 5 * time.Millisecond

// fill sets the defaults of JournalBytes, JournalLogs, BulkBytes, Go and Sleep.
func (e *Env) fill() {
	e.JournalBytes = cmp.Or(e.JournalBytes, 1<<20)
	e.JournalLogs = cmp.Or(e.JournalLogs, DefaultJournalLogs)
	if e.BulkBytes == 0 || e.BulkBytes > journaledBytes {
		e.BulkBytes = journaledBytes
	}
	if e.Files == nil {
		e.Files = NewFileCache(DefaultOpenFiles)
	}
	if e.Go == nil {
		e.Go = func(f func()) { go f() }
	}
	if e.Sleep == nil {
		e.Sleep = func(ctx context.Context, d time.Duration) { pause.For(ctx, d) }
	}
}

// remover removes the directories of deleted logs in the background. It is safe for concurrent use, and runs a
// goroutine only while there is work.
//
// A directory's rename must be durable before its files are removed, or a crash could bring back a half-deleted log.
// A sync takes 1 to 2 ms, so all queued directories share one.
type remover struct {
	directory *Directory
	ctx       context.Context // canceled by close, with mu held
	cancel    context.CancelFunc
	running   sync.WaitGroup

	mu      sync.Mutex
	due     []string // renamed, but the new names are not durable yet
	working bool
}

func (r *remover) init(d *Directory) {
	r.directory = d
	r.ctx, r.cancel = context.WithCancel(context.Background())
}

// add queues directories. Their names end in deletedSuffix.
func (r *remover) add(dirs ...string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.ctx.Err() != nil || len(dirs) == 0 {
		return
	}
	r.due = append(r.due, dirs...)
	if !r.working {
		r.working = true
		r.running.Add(1)
		r.directory.env.Go(r.run)
	}
}

func (r *remover) run() {
	defer r.running.Done()
	d := r.directory
	for {
		dirs := r.take()
		if dirs == nil {
			return
		}
		if d.Damaged() != nil {
			continue // the next start removes them
		}
		if err := d.env.FS.SyncDir(d.root); err != nil {
			_ = d.fence(fmt.Errorf("storage: sync %s: %w", d.root, err)) // fence logs it
			continue
		}
		r.remove(dirs)
	}
}

// remove removes directories whose rename is durable. It stops early if close is called.
func (r *remover) remove(dirs []string) {
	env := &r.directory.env
	for _, dir := range dirs {
		env.Sleep(r.ctx, removalPause)
		if r.ctx.Err() != nil {
			return
		}
		if err := env.FS.RemoveAll(dir); err != nil {
			env.Logger.Warn().Err(err).Str("directory", dir).Msg("cannot remove a deleted log: remove the directory to free its space")
		}
	}
}

// take returns the queued directories. If there are none, the goroutine must end.
func (r *remover) take() []string {
	r.mu.Lock()
	defer r.mu.Unlock()
	dirs := r.due
	r.due = nil
	if len(dirs) == 0 || r.ctx.Err() != nil {
		r.working = false
		return nil
	}
	return dirs
}

// close stops the removal after the current directory.
func (r *remover) close() {
	r.mu.Lock()
	r.cancel()
	r.mu.Unlock()
	r.running.Wait()
}
