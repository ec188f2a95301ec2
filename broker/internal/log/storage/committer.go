package storage

import (
	"cmp"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/leatlog/leat/broker/internal/log/vfs"
)

// syncAllFrom is the number of unsynced logs at which syncing the whole file system (10 to 20 ms) becomes faster than
// syncing each log (0.1 to 0.2 ms per log).
const syncAllFrom = 64

// bulkSyncs limits the number of concurrent syncs in a group commit. Each one blocks a thread.
const bulkSyncs = 16

// CommitRequest asks for a sync of everything that was appended to a log.
type CommitRequest struct {
	Log *Log
	// Tell is called once, with the new SyncedOffset or the sync error. It must not block.
	Tell func(synced int64, err error)
}

// Committer implements group commit: it makes many appends durable with one sync.
//
// # The problem
//
// A producer is acknowledged once its batch is on disk. A sync takes about as long for a hundred small batches as for
// one. Syncing each batch separately would limit the broker to a few thousand batches per second, no matter how many
// producers were waiting.
//
// # Outline
//
// An append only writes to the page cache. The replica then calls [Committer.Request] and parks the producer, without
// tying up a goroutine. A single goroutine repeats these steps:
//
//  1. Take all pending requests. They make up the next round.
//  2. Note the current end of each requested log. Later appends belong to a later round.
//  3. Copy the logs' new batches to the [journal], sync it, and answer their requests.
//  4. Sync any logs that bypassed the journal, and answer their requests.
//
// A log bypasses the journal if:
//
//   - it is the only log in the round and has little new data,
//   - it has so much new data that writing it twice would cost more than a sync (such logs are synced in parallel),
//   - one of its new batches is too large for a journal entry (these logs are synced in parallel too),
//   - it is new, and its directory entries aren't durable yet,
//   - it is compacted with max.compaction.lag.ms set, or
//   - the journal is full.
//
// The size of a round adapts to the load. A lone request is synced immediately. Under load, all requests that arrive
// during one sync share the next.
//
// # Invariants
//
//   - SyncedOffset advances only after a sync has returned, and only to where the log ended before that sync began.
//   - Each request is answered exactly once, by a round that began after it arrived.
//   - A round holds no lock that would block appends while it syncs. If a log is truncated in the meantime, its
//     generation changes, and the round leaves its SyncedOffset alone.
//   - A failed sync is never retried. The kernel may have dropped the pages, and would then report success.
//
// # Rejected designs
//
// Collecting requests on a one-millisecond timer would make rounds larger, but would delay every write on a quiet
// broker. Syncing all logs in parallel would write each record only once. But with small writes, the disk would spend
// its time flushing its cache once per log (docs/contributing/decisions/fsync-before-acknowledgement.md).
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

// Request asks for everything appended to the log so far to be synced. tell is called once, on the committer's
// goroutine, with the new SyncedOffset or the sync error. It must not block, but may call Request.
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

// Close finishes the pending requests and stops the committer.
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
	for _, r := range requests {
		l := r.Log
		if l.inRound {
			continue
		}
		l.inRound = true
		logs++
		if l.end.Load() == l.synced.Load() { // the previous round already synced these records
			l.roundErr = l.Damaged()
		} else if e, ok := l.beginCommit(); ok {
			entries = append(entries, e)
		} else {
			d.bypass(l)
		}
	}
	for rest := entries; len(rest) > 0; {
		n := d.roundOf(rest)
		err := d.journal.write(rest[:n])
		for i := range rest[:n] {
			l := rest[i].log
			if errors.Is(cmp.Or(err, rest[i].failed), errNoJournal) {
				rest[i].segment.file.release()
				d.bypass(l)
			} else {
				l.roundErr = l.endCommit(&rest[i], err)
			}
		}
		rest = rest[n:]
	}
	for _, r := range requests {
		r.Log.inRound = false
	}
	setInRound(true, d.alone, d.bulk)
	// Answer the journaled logs first, so that they don't wait for the slower individual syncs.
	tell(requests, false)
	d.syncLogs(d.alone, func(l *Log, err error) { l.roundErr = err })
	d.syncBulk(d.bulk)
	tell(requests, true)
	setInRound(false, d.alone, d.bulk)
	if d.env.Synced != nil {
		d.env.Synced(d.env.Now().Sub(begin), logs)
	}
	clear(entries)
	clear(d.alone)
	clear(d.bulk)
	d.entries = entries
	d.alone = d.alone[:0]
	d.bulk = d.bulk[:0]
}

// bypass adds a log to those that the current round syncs directly.
func (d *Directory) bypass(l *Log) {
	if l.hasBulk() {
		d.bulk = append(d.bulk, l)
	} else {
		d.alone = append(d.alone, l)
	}
}

// roundOf returns how many leading entries fit in one journal write. The result is at least one.
func (d *Directory) roundOf(entries []entry) int {
	head := 0
	size := int64(0)
	for n := range entries {
		head += entries[n].headerBytes()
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

// syncBulk syncs logs in parallel and sets their roundErr. The calling goroutine shares the work, and never waits for
// a sync that hasn't started. That lets it run in the simulator, where other goroutines aren't scheduled until it
// returns.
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

// tell answers the requests whose Log.inRound equals inRound. Commit calls it twice, so that journaled logs are
// answered before the logs that need their own sync.
func tell(requests []CommitRequest, inRound bool) {
	for _, r := range requests {
		if r.Log.inRound == inRound {
			r.Tell(r.Log.SyncedOffset(), r.Log.roundErr)
		}
	}
}

// together reports whether syncing the whole file system is faster than syncing n logs individually.
func together(n int) bool { return vfs.SyncsAll && n >= syncAllFrom }

// syncLogs syncs the files of logs, and calls done with the result of each.
func (d *Directory) syncLogs(logs []*Log, done func(*Log, error)) {
	if !together(len(logs)) {
		for _, l := range logs {
			done(l, l.Sync())
		}
		return
	}
	// Admit one goroutine at a time. Two that lock many logs in different orders could deadlock.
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
