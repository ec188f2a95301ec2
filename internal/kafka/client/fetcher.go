package client

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// Reset is the policy of a fetcher if the log does not contain the requested offset.
type Reset int8

// The policies.
const (
	// ResetFail returns an [OffsetError] to the reader.
	ResetFail Reset = iota
	// ResetEarliest continues at the oldest record.
	ResetEarliest
	// ResetLatest continues at the end.
	ResetLatest
	// ResetNearest continues at the oldest record if the log starts later, and at the end if it ends earlier. So
	// the reader does not get records twice.
	ResetNearest
	// ResetForward continues at the oldest record if the log starts later, and returns an [OffsetError] if it ends earlier.
	ResetForward
)

// FetcherConfig configures a [Fetcher].
type FetcherConfig struct {
	// MaxWait is how long a broker may wait for records. A new partition can wait as long for its first fetch.
	// The default is 250 ms.
	MaxWait time.Duration
	// MaxBytes limits a response, and PartitionBytes the part of a partition. A larger batch comes alone. The
	// defaults are 16 MiB and 1 MiB.
	MaxBytes, PartitionBytes int32
	// BufferBytes limits the fetched bytes of a partition that the reader has not released. The default is 2
	// MiB.
	BufferBytes int
	// TotalBytes limits those of all partitions together. Each gets an equal share, so that a reader that waits for one
	// partition never finds the memory taken by others. A partition can exceed its share by one batch. The default is
	// 64 MiB.
	TotalBytes int
	// ReadCommitted leaves out records of open and aborted transactions.
	ReadCommitted bool
	// AwaitTopics waits for topics that do not exist without a limit. Otherwise readers get [ErrUnknownTopic]
	// after 30 s.
	AwaitTopics bool
	// Moved is called if a reader continues at another offset because of its [Reset] policy. If to is larger
	// than from, records were deleted before they were read. If it is smaller, the log has lost records. Moved
	// must not block.
	Moved func(p Partition, from, to int64)
	// Refused is called when brokers have answered the fetches of a partition with errors for some seconds. The fetcher
	// keeps trying. Refused must not block.
	Refused func(error)

	short bool // see [fetchConnection.shared]
}

// unknownTopicPatience is how long the client retries a partition that the cluster does not know.
const unknownTopicPatience = 30 * time.Second

// Fetcher reads partitions. It sends one fetch request at a time to each broker, for all partitions that the
// broker leads and whose readers have room. Quiet partitions add neither bytes nor work to a request (see [fetchSession]).
// Each reader has a [Cursor] of its own, so any number of them can read the same partition. It is safe for concurrent use.
type Fetcher struct {
	client *Client
	cfg    FetcherConfig
	ctx    context.Context
	cancel context.CancelFunc
	wait   sync.WaitGroup
	held   atomic.Int64 // see Hold

	mu         sync.Mutex
	partitions map[Partition][]*Cursor // the slices are replaced, never changed
	cursors    int
	brokers    map[int32]*brokerFetcher
	changed    time.Time // when a cursor was last opened or closed
	lookups    map[string]lookup
	refreshing bool
	closed     bool
}

// lookup is the last metadata that a fetcher has got for a topic.
type lookup struct {
	*Topic
	at time.Time
}

// lookupLife is how long new cursors use a lookup. Metadata lists all partitions of a topic, so a request for each new cursor would
// cost the square of their number.
const lookupLife = time.Second

// Values of Cursor.leader that are not brokers.
const (
	noLeader     int32 = -1 // must be looked up
	movingOffset int32 = -2 // waits for the offset to continue at, or for the end of a pause
)

// Cursor is the place of one reader in a partition. It is safe for concurrent use.
type Cursor struct {
	fetcher *Fetcher
	name    Partition
	topic   [16]byte // required id, or zero
	inbox   *Inbox
	reset   Reset
	closed  atomic.Bool // by the reader

	// Under Fetcher.mu.
	id       [16]byte
	offset   int64 // next to fetch
	leader   int32 // noLeader, movingOffset or a broker
	epoch    int32
	buffered int   // bytes fetched and not released
	full     bool  // the last request left the partition out because of buffered
	reported int64 // high watermark at which the reader learned that it has caught up, or -1
	seen     sighting
	// watcher has the cursor in its requests, and would have learned of a change since seen. It is nil otherwise.
	watcher *brokerFetcher
	removed bool      // closed or failed
	asked   time.Time // when a request last included it
	since   time.Time
	tries   int
	// batch is the size of the first batch in the last response that had one. passedOver is set if the last response had
	// none, although the log has more.
	batch      int
	passedOver bool
	damaged    int   // consecutive responses that started with a damaged batch
	room       int32 // minimum of bytes to request
	// refusedSince is when the present series of errors began, or zero. refusalTold is set if it was reported.
	refusedSince time.Time
	refusalTold  bool
}

// sighting is the end of a partition in a response.
type sighting struct {
	// readable is the end of the records that the cursor may read. end is the high watermark, which is later if a transaction is open.
	readable, end int64
	// at is when the last request was sent that had a response.
	at time.Time
}

// NewFetcher returns a fetcher without partitions.
func (c *Client) NewFetcher(cfg FetcherConfig) *Fetcher {
	if cfg.MaxWait <= 0 {
		cfg.MaxWait = 250 * time.Millisecond
	}
	if cfg.MaxBytes <= 0 {
		cfg.MaxBytes = 16 << 20
	}
	if cfg.PartitionBytes <= 0 {
		cfg.PartitionBytes = 1 << 20
	}
	if cfg.BufferBytes <= 0 {
		cfg.BufferBytes = 2 << 20
	}
	if cfg.TotalBytes <= 0 {
		cfg.TotalBytes = 64 << 20
	}
	ctx, cancel := context.WithCancel(context.Background())
	return &Fetcher{
		client: c, cfg: cfg, ctx: ctx, cancel: cancel,
		partitions: make(map[Partition][]*Cursor), brokers: make(map[int32]*brokerFetcher), lookups: make(map[string]lookup),
	}
}

// Open starts to read a partition at offset into inbox. It has no effect on other cursors, even if they read the same
// partition into the same inbox.
func (f *Fetcher) Open(p Partition, offset int64, reset Reset, inbox *Inbox) *Cursor {
	return f.OpenOf([16]byte{}, p, offset, reset, inbox)
}

// OpenOf is [Fetcher.Open] for the topic with this id. If the topic was deleted and created again, the reader gets
// [ErrTopicRecreated]. A zero id accepts any topic with the name.
func (f *Fetcher) OpenOf(topic [16]byte, p Partition, offset int64, reset Reset, inbox *Inbox) *Cursor {
	c := &Cursor{fetcher: f, name: p, topic: topic, inbox: inbox, reset: reset, offset: offset, leader: noLeader, epoch: -1, reported: -1}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.addLocked(c)
	c.startLocked()
	return c
}

// Reopen closes the cursor, and returns a new one that reads the partition from an offset on, after a pause.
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

// accepts reports whether a topic can be the one that the reader wants.
func (p *Cursor) accepts(t *Topic) bool {
	return p.topic == [16]byte{} || t.ID == [16]byte{} || p.topic == t.ID
}

// followLocked passes the cursor to the leader of its partition, if there is one.
func (p *Cursor) followLocked(t *Topic) {
	if state := t.Partitions[p.name.Partition]; state.Leader >= 0 {
		p.id = t.ID
		p.leader = state.Leader
		p.epoch = state.LeaderEpoch
		p.since = time.Time{}
		p.fetcher.brokerLocked(p.leader).touchLocked(p.name)
	}
}

// leaveLocked takes the cursor from its leader. state is noLeader or movingOffset.
func (p *Cursor) leaveLocked(state int32) {
	if b := p.fetcher.brokers[p.leader]; b != nil {
		b.touchLocked(p.name)
	}
	p.unwatchLocked()
	p.leader = state
}

// unwatchLocked notes that further responses say nothing about the cursor.
func (p *Cursor) unwatchLocked() {
	p.seen = p.seenLocked()
	p.watcher = nil
}

// seenLocked returns the last sighting. A response that leaves the partition out proves that its high watermark has not moved.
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

// Close stops the reading. [Inbox.Take] returns nothing more for the cursor, not even what has arrived already.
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

// allLocked returns all cursors. The loop may remove them.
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

// Seen returns the high watermark according to the last response, and the time when the request was sent. All records that were
// acknowledged at that time are before it, also those that wait behind an open transaction. Seen returns false before the first
// response and for partitions that are not read.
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

// Share returns the number of bytes that are now fetched ahead for each cursor.
func (f *Fetcher) Share() int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.shareLocked()
}

// Hold counts the memory of records that readers have decoded. A negative number gives it back.
func (f *Fetcher) Hold(bytes int) { f.held.Add(int64(bytes)) }

// Room returns the memory that a reader may use for decoded records: what the others leave of [FetcherConfig.TotalBytes], but at
// least its [Fetcher.Share].
func (f *Fetcher) Room() int { return max(f.Share(), f.cfg.TotalBytes-int(f.held.Load())) }

// Crowded reports whether the decoded records of all readers need more than [FetcherConfig.TotalBytes].
func (f *Fetcher) Crowded() bool { return f.held.Load() > int64(f.cfg.TotalBytes) }

// shareLocked leaves a third of TotalBytes for the responses that arrive when the buffers are almost full.
func (f *Fetcher) shareLocked() int {
	return max(1, min(f.cfg.BufferBytes, f.cfg.TotalBytes/3*2/max(1, f.cursors)))
}

// release frees the room of n bytes.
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
	if p.removed {
		return
	}
	p.deliverLocked(&Fetched{HighWatermark: -1, next: p.offset, Err: fmt.Errorf("client: fetch of %s at offset %d: %w", p.name, p.offset, err)})
	p.removeLocked()
}

// refreshLocked starts to look up the leaders of partitions without one.
func (f *Fetcher) refreshLocked() {
	if f.refreshing || f.closed {
		return
	}
	f.refreshing = true
	f.wait.Add(1)
	go f.refresh()
}

// refresh looks up leaders until every partition has one.
func (f *Fetcher) refresh() {
	defer f.wait.Done()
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
		if !ok || int(p.Partition) >= len(t.Partitions) {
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
		f.wait.Add(1)
		go b.run()
	}
	return b
}
