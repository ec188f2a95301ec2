package server

import (
	"errors"
	"slices"
	"sync"
	"time"
)

var errEvicted = errors.New("the connection held memory that other requests waited for")

// budget limits one kind of memory, in total and for each client. As in Kafka, a request gets its
// memory while the budget is not used up, even if it needs more than is left. So no request is too
// large, and small requests cannot starve large ones.
//
// A request gets all its memory of a budget at once, and takes budgets in a fixed order. So requests
// wait only for clients and disks, never for each other in a cycle.
type budget struct {
	total, share int // in bytes

	mu      sync.Mutex
	used    int
	usedBy  map[*account]int
	holds   map[*hold]time.Time // from when each can be evicted; zero for never
	waiting []waiter            // oldest first; the budget of each is used up
	timer   *time.Timer         // runs evict while requests wait
}

// hold is memory of a budget. The lock of the budget guards size and guess.
type hold struct {
	budget *budget // nil if the request needs none
	conn   *conn
	size   int
	guess  int // the part of size that is for a response of unknown size
}

type waiter struct {
	*hold
	patience time.Duration
	granted  chan struct{}
}

// evictionCheck is the time between two searches for connections to evict.
const evictionCheck = 250 * time.Millisecond

func newBudget(total, share int) *budget {
	return &budget{total: total, share: min(share, total/2), usedBy: map[*account]int{}, holds: map[*hold]time.Time{}}
}

// acquire waits for size bytes and the guess of h. The connection may keep them for patience, or for
// ever if that is 0. Afterwards it is closed if another request waits for them.
func (b *budget) acquire(h *hold, c *conn, size int, patience time.Duration) error {
	h.budget, h.conn, h.size = b, c, size+h.guess
	c.budgeted.Store(true)
	b.mu.Lock()
	if b.allows(c.account) {
		b.grant(h, patience)
		b.mu.Unlock()
		return nil
	}
	w := waiter{h, patience, make(chan struct{})}
	b.waiting = append(b.waiting, w)
	if b.timer == nil {
		b.timer = time.AfterFunc(evictionCheck, b.evict)
	}
	b.mu.Unlock()

	c.handOver()
	err := errDrained
	select {
	case <-w.granted:
		return nil
	case <-c.ctx.Done():
	case <-time.After(c.server.cfg.Limits.RequestTime):
		err = c.exceeds(memorySetting)
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.waiting = slices.DeleteFunc(b.waiting, func(other waiter) bool { return other == w })
	b.remove(h) // it may have been granted meanwhile
	return err
}

func (b *budget) allows(a *account) bool { return b.used < b.total && b.usedBy[a] < b.share }

func (b *budget) grant(h *hold, patience time.Duration) {
	var due time.Time
	if patience > 0 {
		due = time.Now().Add(patience)
	}
	b.holds[h] = due
	b.count(h.conn.account, h.size)
}

func (b *budget) count(a *account, bytes int) {
	b.used += bytes
	if b.usedBy[a] += bytes; b.usedBy[a] == 0 {
		delete(b.usedBy, a)
	}
}

// remove frees the memory of h, if it has any, and passes it on.
func (b *budget) remove(h *hold) {
	if _, ok := b.holds[h]; !ok {
		return
	}
	delete(b.holds, h)
	b.count(h.conn.account, -h.size)
	b.wake()
}

func (b *budget) wake() {
	b.waiting = slices.DeleteFunc(b.waiting, func(w waiter) bool {
		ok := b.allows(w.conn.account)
		if ok {
			b.grant(w.hold, w.patience)
			close(w.granted)
		}
		return ok
	})
}

// evict closes the connections that have used up their patience and keep a request waiting.
func (b *budget) evict() {
	b.mu.Lock()
	blocked, anyone := map[*account]bool{}, false
	for _, w := range b.waiting {
		blocked[w.conn.account] = true
		anyone = anyone || b.usedBy[w.conn.account] < b.share // it waits for the total
	}
	var late []*conn
	for h, due := range b.holds {
		if (anyone || blocked[h.conn.account]) && h.size-h.guess > freeBytes && !due.IsZero() && time.Now().After(due) {
			late = append(late, h.conn)
		}
	}
	if len(b.waiting) > 0 {
		b.timer.Reset(evictionCheck)
	} else {
		b.timer = nil
	}
	b.mu.Unlock()
	for _, c := range late {
		c.close(errors.Join(c.exceeds(memorySetting), errEvicted))
	}
}

// releaseAll frees all memory of a connection.
func (b *budget) releaseAll(c *conn) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for h := range b.holds {
		if h.conn == c {
			b.remove(h)
		}
	}
}

// release frees the memory. Only the first call has an effect.
func (h *hold) release() {
	if b := h.budget; b != nil {
		b.mu.Lock()
		defer b.mu.Unlock()
		b.remove(h)
	}
}

// extend replaces the guess by memory that is already allocated, and lets the connection keep all of
// it for patience.
func (h *hold) extend(bytes int, patience time.Duration) {
	b := h.budget
	if b == nil {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if _, ok := b.holds[h]; ok {
		b.holds[h] = time.Now().Add(patience)
		bytes -= h.guess
		h.size, h.guess = h.size+bytes, 0
		if b.count(h.conn.account, bytes); bytes < 0 {
			b.wake()
		}
	}
}
