package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// Reset determines what a fetcher does when the requested offset is out of range.
type Reset int8

// The reset policies.
const (
	// ResetFail returns an [OffsetError] to the reader.
	ResetFail Reset = iota
	// ResetEarliest continues at the oldest record.
	ResetEarliest
	// ResetLatest continues at the end.
	ResetLatest
	// ResetNearest continues at the start or the end of the log, whichever is closer, so that no record is read twice.
	ResetNearest
	// ResetForward skips ahead to the oldest record if the offset has been deleted, and returns an [OffsetError] if the
	// offset is past the end.
	ResetForward
)

// FetcherConfig configures a [Fetcher].
type FetcherConfig struct {
	// MaxWait is how long a broker may wait for records. It can also delay the first fetch of a newly opened partition.
	// The default is 250 ms.
	MaxWait time.Duration
	// MaxBytes limits the size of a response, and PartitionBytes limits each partition within it. A larger batch is
	// returned on its own. The defaults are 16 MiB and 1 MiB.
	MaxBytes, PartitionBytes int32
	// BufferBytes limits the bytes per partition that have been fetched but not yet released. The default is 2 MiB.
	BufferBytes int
	// TotalBytes limits the unreleased bytes across all partitions. Each partition has an equal share, so that busy
	// partitions can't starve the one that a reader is waiting for. A partition can exceed its share by one batch. The
	// default is 64 MiB.
	TotalBytes int
	// ReadCommitted leaves out records of open and aborted transactions.
	ReadCommitted bool
	// AwaitTopics makes the fetcher wait indefinitely for missing topics. Otherwise readers receive [ErrUnknownTopic]
	// after 30 s.
	AwaitTopics bool
	// Moved is called when the [Reset] policy moves a cursor. A move forward means that records were deleted before they
	// were read. A move backward means that the log has lost records. Moved must not block.
	Moved func(p Partition, from, to int64)
	// Refused is called when brokers have rejected a partition's fetches for several seconds. The fetcher keeps retrying.
	// Refused must not block.
	Refused func(error)

	short bool // the read is brief, so use the Client's connections instead of opening new ones
}

// unknownTopicPatience is how long the client retries a partition that the cluster does not know.
const unknownTopicPatience = 30 * time.Second

// Fetcher reads partitions. It keeps one request in flight per broker, covering the broker's partitions whose readers
// have buffer space. Idle partitions add nothing to the cost of a request (see [fetchSession]). Each reader has its
// own [Cursor], so many readers can read the same partition. A Fetcher is safe for concurrent use.
type Fetcher struct {
	client *Client
	cfg    FetcherConfig
	ctx    context.Context
	cancel context.CancelFunc
	wait   sync.WaitGroup
	held   atomic.Int64 // bytes of decoded records that readers have reported through Hold

	mu         sync.Mutex
	partitions map[Partition][]*Cursor // copy-on-write, so cursors can be removed during iteration
	cursors    int
	brokers    map[int32]*brokerFetcher
	changed    time.Time // when a cursor was last opened or closed
	lookups    map[string]lookup
	refreshing bool
	closed     bool
}

// lookup is a topic's cached metadata and the time it was retrieved.
type lookup struct {
	*Topic
	at time.Time
}

// lookupLife is how long new cursors may reuse cached metadata. A metadata response lists all of a topic's
// partitions, so one request per cursor would be quadratic in the partition count.
const lookupLife = time.Second

// Values of Cursor.leader that are not brokers.
const (
	noLeader     int32 = -1 // must be looked up
	movingOffset int32 = -2 // waiting for an offset reset, or paused
)

// Cursor is one reader's position in a partition. It is safe for concurrent use.
type Cursor struct {
	fetcher *Fetcher
	name    Partition
	topic   [16]byte // required topic ID, or zero for any
	inbox   *Inbox
	reset   Reset
	closed  atomic.Bool // set when the reader closes the cursor

	// Guarded by Fetcher.mu.
	id       [16]byte
	offset   int64 // next to fetch
	leader   int32 // noLeader, movingOffset or a broker
	epoch    int32
	buffered int   // bytes fetched and not released
	full     bool  // omitted from the last request because the buffer was full
	reported int64 // high watermark at which the reader was last told it had caught up, or -1
	seen     sighting
	// watcher is the brokerFetcher whose session covers this cursor, or nil. While it is set, any change to the partition
	// will update seen.
	watcher *brokerFetcher
	removed bool      // closed or failed
	asked   time.Time // when a request last included it
	since   time.Time
	tries   int
	// batch is the size of the first batch in the last non-empty response. passedOver means that the last response was
	// empty even though the log has more records.
	batch      int
	passedOver bool
	damaged    int   // consecutive responses that started with a damaged batch
	room       int32 // minimum number of bytes to request
	// refusedSince is when the current run of errors began, or zero. refusalTold is set once the errors have been
	// reported.
	refusedSince time.Time
	refusalTold  bool
}

// sighting is a partition's end offset as reported by a fetch response.
type sighting struct {
	// readable is the end of the records that the cursor may read. end is the high watermark, which is later if a transaction is open.
	readable, end int64
	// at is the send time of the last request that was answered.
	at time.Time
}

// NewFetcher returns a fetcher without partitions.
func (c *Client) NewFetcher(cfg FetcherConfig) *Fetcher {
	cfg.MaxWait = cmp.Or(cfg.MaxWait, 250*time.Millisecond)
	cfg.MaxBytes = cmp.Or(cfg.MaxBytes, 16<<20)
	cfg.PartitionBytes = cmp.Or(cfg.PartitionBytes, 1<<20)
	cfg.BufferBytes = cmp.Or(cfg.BufferBytes, 2<<20)
	cfg.TotalBytes = cmp.Or(cfg.TotalBytes, 64<<20)
	ctx, cancel := context.WithCancel(context.Background())
	return &Fetcher{
		client: c, cfg: cfg, ctx: ctx, cancel: cancel,
		partitions: make(map[Partition][]*Cursor), brokers: make(map[int32]*brokerFetcher), lookups: make(map[string]lookup),
	}
}

// Open starts reading a partition at offset and delivers the results to inbox. It doesn't affect other cursors, even
// if they read the same partition into the same inbox.
func (f *Fetcher) Open(p Partition, offset int64, reset Reset, inbox *Inbox) *Cursor {
	return f.OpenOf([16]byte{}, p, offset, reset, inbox)
}

// OpenOf is like [Fetcher.Open], but also checks the topic ID. If the topic has been deleted and re-created, the
// reader receives [ErrTopicRecreated]. A zero ID disables the check.
func (f *Fetcher) OpenOf(topic [16]byte, p Partition, offset int64, reset Reset, inbox *Inbox) *Cursor {
	c := &Cursor{fetcher: f, name: p, topic: topic, inbox: inbox, reset: reset, offset: offset, leader: noLeader, epoch: -1, reported: -1}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.addLocked(c)
	c.startLocked()
	return c
}

// Reopen closes the cursor and returns a new one that starts reading at offset after the given pause.
func (p *Cursor) Reopen(offset int64, pause time.Duration) *Cursor {
	p.closed.Store(true)
	f := p.fetcher
	f.mu.Lock()
	defer f.mu.Unlock()
	p.removeLocked()
	c := &Cursor{
		fetcher: f, name: p.name, topic: p.topic, inbox: p.inbox, reset: p.reset, offset: offset, leader: movingOffset, epoch: -1, reported: -1,
		seen: p.seen,
	}
	f.addLocked(c)
	time.AfterFunc(pause, func() {
		f.mu.Lock()
		defer f.mu.Unlock()
		c.startLocked()
	})
	return c
}

// startLocked finds the leader of a new cursor.
func (p *Cursor) startLocked() {
	if p.removed {
		return
	}
	f := p.fetcher
	p.leader = noLeader
	if t := f.lookups[p.name.Topic]; time.Since(t.at) < lookupLife && p.accepts(t.Topic) && int(p.name.Partition) < len(t.Partitions) {
		p.followLocked(t.Topic)
	}
	if p.leader == noLeader {
		f.refreshLocked()
	}
}

// accepts reports whether t has the topic ID that the cursor requires. A zero ID on either side always matches.
func (p *Cursor) accepts(t *Topic) bool {
	return p.topic == [16]byte{} || t.ID == [16]byte{} || p.topic == t.ID
}

// followLocked attaches the cursor to its partition's leader, if there is one.
func (p *Cursor) followLocked(t *Topic) {
	if state := t.Partitions[p.name.Partition]; state.Leader >= 0 {
		p.id = t.ID
		p.leader = state.Leader
		p.epoch = state.LeaderEpoch
		p.since = time.Time{}
		p.fetcher.brokerLocked(p.leader).touchLocked(p.name)
	}
}

// leaveLocked detaches the cursor from its leader. state is noLeader or movingOffset.
func (p *Cursor) leaveLocked(state int32) {
	if b := p.fetcher.brokers[p.leader]; b != nil {
		b.touchLocked(p.name)
	}
	p.unwatchLocked()
	p.leader = state
}

// unwatchLocked records that future responses no longer cover this cursor.
func (p *Cursor) unwatchLocked() {
	p.seen = p.seenLocked()
	p.watcher = nil
}

// seenLocked returns the partition's last known end offsets, and when they were last confirmed. Responses omit
// unchanged partitions, so every response in the fetch session counts as a confirmation.
func (p *Cursor) seenLocked() sighting {
	s := p.seen
	if p.watcher != nil {
		s.at = p.watcher.answeredAt
	}
	return s
}

func (f *Fetcher) addLocked(c *Cursor) {
	c.removed = f.closed
	if !c.removed {
		f.partitions[c.name] = append(slices.Clip(f.partitions[c.name]), c)
		f.cursors++
		f.changed = time.Now()
	}
}

// Close stops the cursor. [Inbox.Take] will discard its results, including any that have already arrived.
func (p *Cursor) Close() {
	p.closed.Store(true)
	p.fetcher.mu.Lock()
	defer p.fetcher.mu.Unlock()
	p.removeLocked()
}

func (p *Cursor) removeLocked() {
	if p.removed {
		return
	}
	f := p.fetcher
	p.leaveLocked(noLeader)
	p.removed = true
	f.cursors--
	f.changed = time.Now()
	f.partitions[p.name] = slices.DeleteFunc(slices.Clone(f.partitions[p.name]), func(c *Cursor) bool { return c == p })
	if len(f.partitions[p.name]) == 0 {
		delete(f.partitions, p.name)
	}
}

// allLocked iterates over all cursors. It is safe to remove cursors during the iteration.
func (f *Fetcher) allLocked() iter.Seq[*Cursor] {
	return func(yield func(*Cursor) bool) {
		for _, cursors := range f.partitions {
			for _, c := range cursors {
				if !yield(c) {
					return
				}
			}
		}
	}
}

// Seen returns a partition's last reported high watermark, and when it was requested. Every record acknowledged by
// that time is below the high watermark, even if an open transaction still hides it. Seen returns false before the
// first response, or if the partition isn't being read.
func (f *Fetcher) Seen(p Partition) (end int64, at time.Time, known bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, c := range f.partitions[p] {
		if s := c.seenLocked(); s.at.After(at) {
			end, at = s.end, s.at
		}
	}
	return end, at, !at.IsZero()
}

// Close stops all fetches, closes their sessions and waits for the goroutines.
func (f *Fetcher) Close() {
	f.mu.Lock()
	f.closed = true
	for c := range f.allLocked() {
		c.removeLocked()
	}
	f.mu.Unlock()
	f.cancel()
	f.wait.Wait()
}

// Share returns the current prefetch limit per cursor, in bytes.
func (f *Fetcher) Share() int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.shareLocked()
}

// Hold accounts for memory used by decoded records. Pass a negative number to release it.
func (f *Fetcher) Hold(bytes int) { f.held.Add(int64(bytes)) }

// Room returns how much memory a reader may use for decoded records. This is the unused part of
// [FetcherConfig.TotalBytes], but no less than [Fetcher.Share].
func (f *Fetcher) Room() int { return max(f.Share(), f.cfg.TotalBytes-int(f.held.Load())) }

// Crowded reports whether the decoded records of all readers need more than [FetcherConfig.TotalBytes].
func (f *Fetcher) Crowded() bool { return f.held.Load() > int64(f.cfg.TotalBytes) }

// shareLocked returns the prefetch limit per cursor. It reserves a third of TotalBytes for responses that arrive when
// the buffers are almost full.
func (f *Fetcher) shareLocked() int {
	return max(1, min(f.cfg.BufferBytes, f.cfg.TotalBytes/3*2/max(1, f.cursors)))
}

// release frees n bytes of the cursor's buffer.
func (p *Cursor) release(n int) {
	f := p.fetcher
	f.mu.Lock()
	defer f.mu.Unlock()
	p.buffered -= n
	if p.full && p.buffered < f.shareLocked() && !p.removed {
		p.full = false
		if b := f.brokers[p.leader]; b != nil {
			b.touchLocked(p.name)
		}
	}
}

// deliverLocked passes a result to the reader, unless the cursor was removed.
func (p *Cursor) deliverLocked(d *Fetched) {
	if p.removed {
		return
	}
	d.Partition = p.name
	d.Cursor = p
	p.buffered += d.size
	p.inbox.put(d)
}

// failLocked reports an error to the reader and stops reading the partition.
func (p *Cursor) failLocked(err error) {
	p.deliverLocked(&Fetched{HighWatermark: -1, next: p.offset, Err: fmt.Errorf("client: fetch of %s at offset %d: %w", p.name, p.offset, err)})
	p.removeLocked()
}

// refreshLocked starts a background lookup for partitions with no known leader.
func (f *Fetcher) refreshLocked() {
	if f.refreshing || f.closed {
		return
	}
	f.refreshing = true
	f.wait.Go(f.refresh)
}

// refresh looks up leaders until every partition has one.
func (f *Fetcher) refresh() {
	for try := 0; ; try++ {
		if try > 0 && !f.client.sleep(f.ctx, backoff(try)) {
			return
		}
		f.mu.Lock()
		names := f.leaderlessLocked()
		if len(names) == 0 {
			f.refreshing = false
			f.mu.Unlock()
			return
		}
		f.mu.Unlock()
		topics, err := f.client.topics(f.ctx, false, names)
		if errors.Is(err, ErrClosed) || f.ctx.Err() != nil {
			return
		}
		if err != nil {
			f.client.log.Debug().Err(err).Strs("topics", names).Msg("fetch: cannot look up leaders, trying again")
			continue
		}
		f.mu.Lock()
		f.setLeadersLocked(topics)
		found := len(f.leaderlessLocked()) == 0
		f.refreshing = !found
		f.mu.Unlock()
		if found {
			return // so that the next new partition does not wait for a backoff
		}
	}
}

func (f *Fetcher) leaderlessLocked() []string {
	var names []string
	for fp := range f.allLocked() {
		if fp.leader == noLeader {
			names = append(names, fp.name.Topic)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

func (f *Fetcher) setLeadersLocked(topics map[string]*Topic) {
	now := time.Now()
	for name, t := range topics {
		f.lookups[name] = lookup{t, now}
	}
	for fp := range f.allLocked() {
		if fp.leader != noLeader {
			continue
		}
		p := fp.name
		t, ok := topics[p.Topic]
		if ok && !fp.accepts(t) {
			fp.failLocked(ErrTopicRecreated)
			continue
		}
		if !t.Has(p.Partition) {
			if f.cfg.AwaitTopics {
				continue
			}
			if fp.since.IsZero() {
				fp.since = now
			} else if now.Sub(fp.since) > unknownTopicPatience {
				fp.failLocked(ErrUnknownTopic)
			}
			continue
		}
		fp.followLocked(t)
	}
}

// brokerLocked returns the goroutine that fetches from a broker, and starts it if necessary.
func (f *Fetcher) brokerLocked(id int32) *brokerFetcher {
	b, ok := f.brokers[id]
	if !ok {
		b = newBrokerFetcher(f, id)
		f.brokers[id] = b
		f.wait.Go(b.run)
	}
	return b
}
