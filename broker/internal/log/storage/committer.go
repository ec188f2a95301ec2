package storage

import (
	"errors"
	"fmt"
	"path"
	"sync"
	"sync/atomic"

	"github.com/leatlog/leat/broker/internal/log/vfs"
)

// syncAllFrom is the number of unsynced logs from which one sync of the whole file system is faster
// than a sync of each log: 10 to 20 ms against 0.1 to 0.2 ms for each log.
const syncAllFrom = 64

// bulkSyncs limits the syncs of a round that run at the same time. Each one blocks a thread.
const bulkSyncs = 16

// CommitRequest asks for a sync of everything that was appended to a log.
type CommitRequest struct {
	Log *Log
	// Tell is called once, with the new SyncedOffset or the error of the sync. It must not block.
	Tell func(synced int64, err error)
}

// Committer syncs logs in groups. This is known as group commit.
//
// # The problem
//
// A producer gets its acknowledgement when its batch is on disk. A sync takes about as long for a hundred
// small batches as for one, so a sync for each batch would limit the broker to a few thousand batches per
// second, however many producers wait.
//
// # Outline
//
// An append only writes to the page cache. The replica then calls [Committer.Request], and its producer waits
// without a goroutine. One goroutine repeats these steps:
//
//  1. Take all requests that have arrived. They are the next round.
//  2. Note how far each of their logs reaches now. Appends continue, and belong to a later round.
//  3. Copy the new batches of these logs to the [journal], sync it, and answer their requests.
//  4. Sync the files of the remaining logs, and answer theirs. A log remains if the journal would not help: it is
//     the only one and has little to write, it has so much that a second write costs more than a sync, its
//     names are not durable yet, it has max.compaction.lag.ms, or the journal has no room. The logs with much to
//     write are synced at the same time. One after the other, they would be slower than the journal.
//
// The size of a round therefore follows the load. A lone request is synced at once. Under load, the requests
// that arrive during one sync share the next one.
//
// # Invariants
//
//   - SyncedOffset moves only after a sync has returned, and only to an end that the log had before the sync began.
//   - Each request is answered exactly once, by a round that began after it arrived.
//   - No lock of a log that appends need is held during the sync of a round. If a log is truncated meanwhile, its
//     generation changes, and the round does not move its SyncedOffset.
//   - A failed sync is never repeated. The kernel may have dropped the pages, and would report success.
//
// # Rejected designs
//
// A timer that collects requests for a millisecond makes larger rounds, but delays each write of a quiet
// broker. Syncing all logs in parallel would write each record only once. But for small writes the disk then
// spends its time flushing its cache for each log (docs/contributing/decisions/fsync-before-acknowledgement.md).
type Committer struct {
	directory *Directory

	mu       sync.Mutex
	wake     sync.Cond
	requests []CommitRequest
	closed   bool
	done     chan struct{}

	round []CommitRequest // used only by the goroutine
}

// NewCommitter starts the committer of a directory. Stop it with Close.
func NewCommitter(d *Directory) *Committer {
	c := &Committer{directory: d, done: make(chan struct{})}
	c.wake.L = &c.mu
	go c.run()
	return c
}

// Request asks for a sync of everything that was appended to the log. The committer calls tell
// once, on its goroutine, with the new SyncedOffset or the error of the sync. tell must not block.
// It may call Request.
func (c *Committer) Request(l *Log, tell func(synced int64, err error)) {
	c.mu.Lock()
	if !c.closed {
		c.requests = append(c.requests, CommitRequest{l, tell})
		c.mu.Unlock()
		c.wake.Signal()
		return
	}
	c.mu.Unlock()
	tell(l.SyncedOffset(), fmt.Errorf("%w: the committer of %s", ErrClosed, c.directory.root))
}

// Close serves the open requests and stops the committer.
func (c *Committer) Close() {
	c.mu.Lock()
	c.closed = true
	c.mu.Unlock()
	c.wake.Signal()
	<-c.done
}

func (c *Committer) run() {
	defer close(c.done)
	for {
		c.mu.Lock()
		for len(c.requests) == 0 && !c.closed {
			c.wake.Wait()
		}
		c.round, c.requests = c.requests, c.round
		c.requests = c.requests[:0]
		c.mu.Unlock()
		if len(c.round) == 0 {
			return
		}
		c.directory.Commit(c.round)
		clear(c.round)
	}
}

// Commit serves requests with as few syncs as possible. Only one goroutine at a time may call it.
func (d *Directory) Commit(requests []CommitRequest) {
	begin := d.env.Now()
	logs := 0
	entries := d.entries[:0]
	alone := d.alone[:0]
	bulk := d.bulk[:0]
	for _, r := range requests {
		l := r.Log
		if l.inRound {
			continue
		}
		l.inRound = true
		logs++
		if l.end.Load() == l.synced.Load() { // the round before had the records
			l.roundErr = l.Damaged()
		} else if e, ok := l.beginCommit(); ok {
			entries = append(entries, e)
		} else if l.hasBulk() {
			bulk = append(bulk, l)
		} else {
			alone = append(alone, l)
		}
	}
	for rest := entries; len(rest) > 0; {
		n := d.roundOf(rest)
		err := d.journal.write(rest[:n])
		for i := range rest[:n] {
			l := rest[i].log
			if errors.Is(err, errNoJournal) {
				rest[i].segment.file.release()
				alone = append(alone, l)
			} else {
				l.roundErr = l.endCommit(&rest[i], err)
			}
		}
		rest = rest[n:]
	}
	for _, r := range requests {
		r.Log.inRound = false
	}
	setInRound(true, alone, bulk)
	// A log that is synced alone may take longer, so the others do not wait for it.
	tell(requests, false)
	d.syncLogs(alone, func(l *Log, err error) { l.roundErr = err })
	d.syncBulk(bulk)
	tell(requests, true)
	setInRound(false, alone, bulk)
	if d.env.Synced != nil {
		d.env.Synced(d.env.Now().Sub(begin), logs)
	}
	clear(entries)
	clear(alone)
	clear(bulk)
	d.entries = entries
	d.alone = alone
	d.bulk = bulk
}

// roundOf returns how many of the first entries fit into a round of the journal, but at least one.
func (d *Directory) roundOf(entries []entry) int {
	head := 0
	size := int64(0)
	for n := range entries {
		head += entrySize(path.Base(entries[n].log.dir))
		size += entries[n].size
		full := n == d.env.JournalLogs || head > roundEntryBytes || size > roundBytes
		if n > 0 && full {
			return n
		}
	}
	return len(entries)
}

func setInRound(inRound bool, lists ...[]*Log) {
	for _, logs := range lists {
		for _, l := range logs {
			l.inRound = inRound
		}
	}
}

// syncBulk syncs logs at the same time, and sets their roundErr. The caller takes part, and waits only for syncs that have
// begun. So it also works in the simulator, where the other goroutines run only after it has returned.
func (d *Directory) syncBulk(logs []*Log) {
	if len(logs) == 0 {
		return
	}
	var taken atomic.Int64
	var done sync.WaitGroup
	done.Add(len(logs))
	work := func() {
		for n := taken.Add(1); n <= int64(len(logs)); n = taken.Add(1) {
			l := logs[n-1]
			l.roundErr = l.Sync()
			done.Done()
		}
	}
	for range min(len(logs), bulkSyncs) - 1 {
		d.env.Go(work)
	}
	work()
	done.Wait()
}

// tell answers the requests whose logs are in the round, or the others.
func tell(requests []CommitRequest, inRound bool) {
	for _, r := range requests {
		if r.Log.inRound == inRound {
			r.Tell(r.Log.SyncedOffset(), r.Log.roundErr)
		}
	}
}

// together reports whether one sync of the whole file system is faster than one for each of n logs.
func together(n int) bool { return vfs.SyncsAll && n >= syncAllFrom }

// syncLogs syncs the files of logs, and calls done with the result of each.
func (d *Directory) syncLogs(logs []*Log, done func(*Log, error)) {
	if !together(len(logs)) {
		for _, l := range logs {
			done(l, l.Sync())
		}
		return
	}
	// Two goroutines that lock many logs in a different order would wait for each other.
	d.syncAll.Lock()
	defer d.syncAll.Unlock()
	targets := make([]syncTarget, len(logs))
	failures := make([]error, len(logs))
	for i, l := range logs {
		l.syncMu.Lock()
		targets[i], failures[i] = l.beginSync(true)
	}
	failed := d.env.FS.SyncAll(d.root)
	for i, l := range logs {
		if targets[i].file != nil {
			failures[i] = l.endSync(targets[i], failed)
		}
		l.syncMu.Unlock()
		done(l, failures[i])
	}
}
