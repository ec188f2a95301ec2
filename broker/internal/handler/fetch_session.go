package handler

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/broker/internal/log/partition"
)

// Limits on fetch sessions: the total number of partitions across all sessions (about 200 bytes each), and how long a
// session is safe from eviction.
const (
	maxFetchSessionPartitions = 500_000
	minFetchSessionLife       = 2 * time.Minute
)

// Special session epochs (KIP-227). A client sends initialEpoch to request a new session. It sends finalEpoch to
// close its session, or to fetch without one.
const (
	initialEpoch int32 = 0
	finalEpoch   int32 = -1
)

func nextFetchEpoch(epoch int32) int32 {
	switch {
	case epoch < 0:
		return finalEpoch
	case epoch == 1<<31-1:
		return 1
	}
	return epoch + 1
}

// fetchKey identifies a partition the way the client does: by topic name up to Fetch version 12, and by topic ID in
// later versions.
type fetchKey struct {
	name      string
	id        [16]byte
	partition int32
}

// fetchItem holds the request and the result for one partition in a fetch.
type fetchItem struct {
	fetchKey
	offset             int64
	maxBytes           int32
	currentLeaderEpoch int32
	lastFetchedEpoch   int32

	cached    *cachedPartition    // the partition in the session, nil without a session
	partition partition.Partition // nil if it was not found
	leaderID  int32
	committed bool // the reader wants committed records only
	follower  bool // the reader is a follower, which needs LogStart even after an error
	result    partition.ReadResult
	records   []byte // read from result.Slice, nil if they are sent from the file
}

// cachedPartition is a session's memory of one partition: the latest request parameters, and the offsets last sent to
// the client.
type cachedPartition struct {
	fetchItem     // only the fields of the request are set
	highWatermark int64
	logStart      int64
	prev, next    *cachedPartition // nil after it was removed
	session       *fetchSession
	idle          bool              // read to its end, so fetches skip it until it changes; see fetch_idle.go
	watched       partition.Watched // the partition that will call Changed, or nil
}

// answer reports whether an incremental response must include the partition, and remembers r's offsets for the next
// comparison.
func (c *cachedPartition) answer(r *partition.ReadResult) bool {
	if r.Err != nil || r.DivergingEpoch >= 0 {
		c.highWatermark = -1 // makes sure that the next result is sent too
		return true
	}
	news := r.Slice.Size > 0 || r.Preferred != 0 || c.highWatermark != r.HighWatermark || c.logStart != r.LogStart
	c.highWatermark = r.HighWatermark
	c.logStart = r.LogStart
	return news
}

// fetchSession is a consumer's fetch session (KIP-227). Its active partitions are in a circular list headed by root.
// A partition that returns records moves to the end, so that none is starved when responses are full. Idle partitions
// are in a separate ring (fetch_idle.go).
type fetchSession struct {
	id       int32
	owner    string // only this principal may use the session, since IDs can be guessed
	byID     bool   // the client uses topic ids
	created  time.Time
	lastUsed time.Time    // guarded by fetchSessions.mu
	size     atomic.Int32 // number of partitions; both locks are held to change it

	mu         sync.Mutex // lock order: partition locks first
	epoch      int32
	root, idle cachedPartition
	partitions map[fetchKey]*cachedPartition
	view       fetchView
	viewed     time.Time // when all partitions were last read
	missed     bool      // an idle partition has changed since the last call of items
	wake       func()    // wakes the waiting fetch, or nil
	removed    []watch   // watches to cancel, for removed partitions
}

func (s *fetchSession) add(item *fetchItem) *cachedPartition {
	c := s.partitions[item.fetchKey]
	if c == nil {
		c = &cachedPartition{highWatermark: -1, logStart: -1, session: s}
		s.partitions[item.fetchKey] = c
		link(&s.root, c)
	} else if c.idle {
		s.activate(c)
	}
	c.fetchItem = fetchItem{fetchKey: item.fetchKey, offset: item.offset, maxBytes: item.maxBytes,
		currentLeaderEpoch: item.currentLeaderEpoch, lastFetchedEpoch: item.lastFetchedEpoch}
	return c
}

// link appends c to a ring.
func link(root, c *cachedPartition) {
	c.prev = root.prev
	c.next = root
	c.prev.next = c
	root.prev = c
}

func unlink(c *cachedPartition) {
	prev, next := c.prev, c.next
	prev.next = next
	next.prev = prev
	c.prev = nil
	c.next = nil
}

func (s *fetchSession) remove(key fetchKey) {
	if c := s.partitions[key]; c != nil {
		delete(s.partitions, key)
		unlink(c)
		c.idle = false
		if c.watched != nil {
			s.removed = append(s.removed, watch{c.watched, c})
		}
	}
}

// fetchSessions is the bounded set of sessions. It is safe for concurrent use. Lock order:
// fetchSession.mu, fetchSessions.mu.
type fetchSessions struct {
	limit          int // maximum number of sessions
	partitionLimit int // maximum number of partitions across all sessions

	mu         sync.Mutex
	sessions   map[int32]*fetchSession
	partitions int
	counter    uint32
	ended      []*fetchSession // removed, and waiting for tidy
}

func newFetchSessions(limit, partitionLimit int) *fetchSessions {
	return &fetchSessions{limit: limit, partitionLimit: partitionLimit, sessions: map[int32]*fetchSession{}}
}

// fetchContext relates a fetch to a session.
type fetchContext struct {
	session     *fetchSession // nil for none, or if the response creates it
	create      bool          // the response creates a session
	owner       string        // principal that will own the new session
	incremental bool          // the response omits unchanged partitions
	epoch       int32         // the session must still have this epoch when the response is made
	sessionID   int32         // session ID to send in the response
	err         *kerr.Error   // top-level error
}

// open looks up a fetch's session, and appends to items the partitions that must be read.
func (s *fetchSessions) open(r *kmsg.FetchRequest, principal string, view fetchView, now time.Time, items []fetchItem) (fetchContext, []fetchItem) {
	if r.Version < 7 {
		return fetchContext{}, appendFetchItems(items, r)
	}
	if r.SessionEpoch == initialEpoch || r.SessionEpoch == finalEpoch {
		// A full fetch closes the session that it names.
		s.drop(r.SessionID, principal)
		return fetchContext{create: r.SessionEpoch == initialEpoch, owner: principal}, appendFetchItems(items, r)
	}
	s.mu.Lock()
	session := s.sessions[r.SessionID]
	found := session != nil && session.owner == principal
	if found {
		session.lastUsed = now
	}
	s.mu.Unlock()
	if !found {
		return fetchContext{err: kerr.FetchSessionIDNotFound}, items
	}
	session.mu.Lock()
	defer session.mu.Unlock()
	switch {
	case session.epoch != r.SessionEpoch:
		return fetchContext{err: kerr.InvalidFetchSessionEpoch}, items
	case session.byID != (r.Version >= 13):
		return fetchContext{err: kerr.FetchSessionTopicIDError}, items
	}
	session.update(r)
	if !s.resized(session) {
		return fetchContext{err: kerr.FetchSessionIDNotFound}, items
	}
	items = session.items(items, view, now)
	if len(session.partitions) == 0 {
		s.drop(session.id, principal)
		return fetchContext{}, items
	}
	session.epoch = nextFetchEpoch(session.epoch)
	return fetchContext{session: session, incremental: true, epoch: session.epoch, sessionID: session.id}, items
}

// update applies an incremental fetch. The caller holds mu.
func (s *fetchSession) update(r *kmsg.FetchRequest) {
	added := appendFetchItems(nil, r)
	for i := range added {
		s.add(&added[i])
	}
	for i := range r.ForgottenTopics {
		t := &r.ForgottenTopics[i]
		for _, p := range t.Partitions {
			key := fetchKey{name: t.Topic, partition: p}
			if s.byID {
				key.name = ""
				key.id = t.TopicID
			}
			s.remove(key)
		}
	}
}

func appendFetchItems(items []fetchItem, r *kmsg.FetchRequest) []fetchItem {
	for i := range r.Topics {
		t := &r.Topics[i]
		for j := range t.Partitions {
			p := &t.Partitions[j]
			item := fetchItem{
				fetchKey: fetchKey{name: t.Topic, partition: p.Partition},
				offset:   p.FetchOffset, maxBytes: p.PartitionMaxBytes,
				currentLeaderEpoch: p.CurrentLeaderEpoch, lastFetchedEpoch: p.LastFetchedEpoch,
			}
			if r.Version >= 13 {
				item.name = ""
				item.id = t.TopicID
			}
			items = append(items, item)
		}
	}
	return items
}

// close updates the session with a fetch's results, or creates a session if the client asked for one and there is
// room. For an incremental fetch, it returns only the items that belong in the response.
func (s *fetchSessions) close(c *fetchContext, items []fetchItem, byID bool, now time.Time) []fetchItem {
	if c.create {
		c.sessionID = s.create(items, c.owner, byID, now)
		return items
	}
	if !c.incremental {
		return items
	}
	session := c.session
	var unwatched []fetchItem
	defer func() { session.watchAll(unwatched) }()
	session.mu.Lock()
	defer session.mu.Unlock()
	if session.epoch != c.epoch { // the client has sent the next fetch already
		c.err = kerr.InvalidFetchSessionEpoch
		releaseItems(items)
		return nil
	}
	session.wake = nil
	kept := items[:0]
	for i := range items {
		item := items[i]
		if session.rest(&item) {
			unwatched = append(unwatched, item)
		}
		if !item.cached.answer(&item.result) {
			continue
		}
		if item.result.Slice.Size > 0 && item.cached.next != nil {
			session.activate(item.cached)
		}
		kept = append(kept, item)
	}
	return kept
}

// resized updates the total partition count after a session has changed size. If the total exceeds the limit, it
// removes the session and returns false. The client will then create a new session.
func (s *fetchSessions) resized(session *fetchSession) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.sessions[session.id] != session {
		return false // the session has already been removed
	}
	size := int32(len(session.partitions))
	s.partitions += int(size - session.size.Swap(size))
	if s.partitions > s.partitionLimit {
		s.remove(session)
		return false
	}
	return true
}

func (s *fetchSessions) drop(id int32, principal string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if session := s.sessions[id]; session != nil && session.owner == principal {
		s.remove(session)
	}
}

// remove removes a session. The caller holds s.mu.
func (s *fetchSessions) remove(session *fetchSession) {
	delete(s.sessions, session.id)
	s.ended = append(s.ended, session)
	s.partitions -= int(session.size.Load())
}

// create creates a session for the partitions of a response. It returns its id, or 0 if all
// sessions are in use.
func (s *fetchSessions) create(items []fetchItem, owner string, byID bool, now time.Time) int32 {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(items) == 0 || s.partitions+len(items) > s.partitionLimit {
		return 0
	}
	if len(s.sessions) >= s.limit && !s.evict(len(items), now) {
		return 0
	}
	session := &fetchSession{id: s.newID(now), owner: owner, byID: byID, created: now, lastUsed: now, epoch: nextFetchEpoch(initialEpoch),
		partitions: make(map[fetchKey]*cachedPartition, len(items))}
	session.root.prev = &session.root
	session.root.next = &session.root
	session.idle.prev = &session.idle
	session.idle.next = &session.idle
	for i := range items {
		session.add(&items[i]).answer(&items[i].result)
	}
	session.size.Store(int32(len(session.partitions)))
	s.partitions += len(session.partitions)
	s.sessions[session.id] = session
	return session.id
}

// newID returns an unused id. Ids depend on the clock, so that an id from before a restart is very
// unlikely to match the session of another client.
func (s *fetchSessions) newID(now time.Time) int32 {
	if s.counter == 0 {
		s.counter = uint32(now.UnixNano() >> 10)
	}
	for {
		s.counter++
		id := int32(s.counter * 2654435761 & (1<<31 - 1))
		if _, taken := s.sessions[id]; id != 0 && !taken {
			return id
		}
	}
}

// evict tries to make room for a new session with the given number of partitions, following KIP-227. It evicts the
// least recently used session if that has been idle for over two minutes. Otherwise it evicts the smallest session
// that is both over two minutes old and smaller than the new session.
func (s *fetchSessions) evict(size int, now time.Time) bool {
	var idle, small *fetchSession
	for _, e := range s.sessions {
		idlest := idle == nil || e.lastUsed.Before(idle.lastUsed) || (e.lastUsed.Equal(idle.lastUsed) && e.id < idle.id)
		if idlest {
			idle = e
		}
		evictable := now.Sub(e.created) > minFetchSessionLife && int(e.size.Load()) < size
		smallest := small == nil || int(e.size.Load()) < int(small.size.Load()) ||
			(int(e.size.Load()) == int(small.size.Load()) && e.id < small.id)
		if evictable && smallest {
			small = e
		}
	}
	switch {
	case idle != nil && now.Sub(idle.lastUsed) > minFetchSessionLife:
		s.remove(idle)
	case small != nil:
		s.remove(small)
	default:
		return false
	}
	return true
}
