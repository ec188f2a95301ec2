package server

import (
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/leatlog/leat/broker/internal/access/limit"
)

var errEvicted = errors.New("the connection held memory that other requests waited for")

// budget is one half of Limits.Memory. A request waits until [limit.Shares] allows its client the memory, and then gets
// all of it at once.
//
// A connection can keep memory for long, for example if its client sends half a request and stops. That harms no other
// client while memory is plentiful, so the budget does nothing about it. But while a request waits, the budget closes the
// connections that are overdue and whose client has reached its share.
type budget struct {
	limits *atomic.Pointer[Limits]

	mu      sync.Mutex
	shares  limit.Shares[uint64] // by conn.clientKey
	holds   map[*hold]bool
	waiting []waiter    // oldest first
	timer   *time.Timer // runs evict while requests wait
}

// hold is memory of a budget. The lock of the budget guards size and guess.
type hold struct {
	budget *budget // nil if the request needs none
	conn   *conn
	size   int
	guess  int          // the part of size that is for a response of unknown size
	due    atomic.Int64 // from when it is overdue, as a time since the start of the server
}

type waiter struct {
	*hold
	granted chan struct{}
}

// evictionCheck is the time between two searches for connections to evict.
const evictionCheck = 250 * time.Millisecond

// acquire waits for size bytes and the guess of h. They are overdue after stallTime, unless the caller extends that.
func (b *budget) acquire(h *hold, c *conn, size int) error {
	h.budget, h.conn, h.size = b, c, size+h.guess
	c.budgeted.Store(true)
	b.mu.Lock()
	if b.grant(h) {
		b.mu.Unlock()
		return nil
	}
	w := waiter{h, make(chan struct{})}
	b.waiting = append(b.waiting, w)
	if b.timer == nil {
		b.timer = time.AfterFunc(evictionCheck, b.evict)
	}
	b.mu.Unlock()

	c.handOver()
	limits, began, err := c.limits(), time.Now(), errDrained
	defer func() { limits.Waited(memorySetting, c.client(), time.Since(began)) }()
	select {
	case <-w.granted:
		return nil
	case <-c.ctx.Done():
	case <-time.After(limits.RequestTime):
		err = c.exceeds(memorySetting)
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.waiting = slices.DeleteFunc(b.waiting, func(other waiter) bool { return other == w })
	b.remove(h) // it may have been granted meanwhile
	return err
}

func (b *budget) allows(h *hold) bool {
	return b.shares.Allows(h.conn.clientKey, h.size, b.limits.Load().Memory/2)
}

// grant gives h its memory if its client can have it, and reports whether it did.
func (b *budget) grant(h *hold) bool {
	if !b.allows(h) {
		return false
	}
	h.extend(stallTime)
	b.holds[h] = true
	b.shares.Add(h.conn.clientKey, h.size)
	return true
}

// remove frees the memory of h, if it has any, and passes it on.
func (b *budget) remove(h *hold) {
	if b.holds[h] {
		delete(b.holds, h)
		b.shares.Add(h.conn.clientKey, -h.size)
		b.wake()
	}
}

func (b *budget) wake() {
	b.waiting = slices.DeleteFunc(b.waiting, func(w waiter) bool {
		granted := b.grant(w.hold)
		if granted {
			close(w.granted)
		}
		return granted
	})
}

// evict closes overdue connections if requests still wait.
func (b *budget) evict() {
	b.mu.Lock()
	if b.wake(); len(b.waiting) == 0 { // the budget may have been raised
		b.timer = nil
		b.mu.Unlock()
		return
	}
	b.timer.Reset(evictionCheck)
	var late []*conn
	for h := range b.holds {
		if h.size-h.guess > freeBytes && h.conn.server.uptime() > time.Duration(h.due.Load()) && !b.allows(h) {
			late = append(late, h.conn)
		}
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

// extend lets the connection keep the memory for patience from now on.
func (h *hold) extend(patience time.Duration) {
	if h.budget != nil {
		h.due.Store(int64(h.conn.server.uptime() + patience))
	}
}

// settle replaces the guess by bytes that are already allocated.
func (h *hold) settle(bytes int) {
	b := h.budget
	if b == nil {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.holds[h] {
		bytes -= h.guess
		h.size, h.guess = h.size+bytes, 0
		b.shares.Add(h.conn.clientKey, bytes)
		b.wake()
	}
}
