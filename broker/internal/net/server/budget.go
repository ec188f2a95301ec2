package server

import (
	"errors"
	"maps"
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
//
// That is not enough against slow clients at many addresses. Each takes half of what the others have left, and none is
// overdue, so eight of them leave nothing. A light client can therefore borrow from another quarter of the budget. A loan is
// for stallTime, whatever its progress. If it is still open then and another light client waits, the budget closes its
// connection, and its client gets no loan for loanBan. Its requests wait for their share as before.
type budget struct {
	limits *atomic.Pointer[Limits]

	mu      sync.Mutex
	shares  limit.Shares[uint64] // by conn.clientKey
	loans   limit.Shares[uint64]
	banned  map[uint64]time.Duration // until when clients get no loan, as a time since the start of the server
	holds   map[*hold]bool
	waiting []waiter    // oldest first
	timer   *time.Timer // runs evict while requests wait
}

// hold is memory of a budget. The lock of the budget guards size, guess and repayBy.
type hold struct {
	budget  *budget // nil if the request needs none
	conn    *conn
	size    int
	guess   int           // the part of size that is for a response of unknown size
	due     atomic.Int64  // from when it is overdue, as a time since the start of the server
	repayBy time.Duration // the same for a loan, otherwise 0
}

type waiter struct {
	*hold
	granted chan struct{}
}

const (
	// evictionCheck is the time between two searches for connections to evict.
	evictionCheck = 250 * time.Millisecond
	// loanBan is how long a client gets no loan after it has kept one for too long.
	loanBan = time.Minute
)

// acquire waits for size bytes and the guess of h. They are overdue after stallTime, unless the caller extends that.
func (b *budget) acquire(h *hold, c *conn, size int) error {
	h.budget = b
	h.conn = c
	h.size = size + h.guess
	c.budgeted.Store(true)
	b.mu.Lock()
	if b.grant(h) || b.lend(h) {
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
	limits := c.limits()
	began := time.Now()
	err := errDrained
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
	b.give(h)
	return true
}

// lendable returns the memory for loans.
func (b *budget) lendable() int { return b.limits.Load().Memory / 2 / 4 }

// light reports whether the client of h may borrow its memory.
func (b *budget) light(h *hold) bool {
	client := h.conn.clientKey
	return h.size <= b.lendable() && b.shares.Held(client)+b.loans.Held(client) <= b.lendable()/4 && b.banned[client] <= h.conn.server.uptime()
}

// lend is grant for a loan.
func (b *budget) lend(h *hold) bool {
	if !b.light(h) || !b.loans.Allows(h.conn.clientKey, h.size, b.lendable()) {
		return false
	}
	h.repayBy = h.conn.server.uptime() + stallTime
	b.give(h)
	return true
}

func (b *budget) give(h *hold) {
	h.extend(stallTime)
	b.holds[h] = true
	b.count(h, h.size)
}

// count adds bytes to what the client of h holds or has borrowed.
func (b *budget) count(h *hold, bytes int) {
	if h.repayBy > 0 {
		b.loans.Add(h.conn.clientKey, bytes)
	} else {
		b.shares.Add(h.conn.clientKey, bytes)
	}
}

// remove frees the memory of h, if it has any, and passes it on.
func (b *budget) remove(h *hold) {
	if b.holds[h] {
		delete(b.holds, h)
		b.count(h, -h.size)
		b.wake()
	}
}

// wake serves waiting requests. Shares go to the oldest, so that each is served. Loans go to the newest: otherwise a
// request would wait until hundreds of slow ones before it have each had their loan.
func (b *budget) wake() {
	serve := func(take func(*hold) bool) {
		b.waiting = slices.DeleteFunc(b.waiting, func(w waiter) bool {
			granted := take(w.hold)
			if granted {
				close(w.granted)
			}
			return granted
		})
		slices.Reverse(b.waiting)
	}
	serve(b.grant)
	serve(b.lend)
}

// evict closes overdue connections if requests still wait.
func (b *budget) evict() {
	b.mu.Lock()
	b.wake()
	if len(b.waiting) == 0 { // the budget may have been raised
		b.timer = nil
		b.mu.Unlock()
		return
	}
	b.timer.Reset(evictionCheck)
	now := b.waiting[0].conn.server.uptime()
	maps.DeleteFunc(b.banned, func(_ uint64, until time.Duration) bool { return until <= now })
	recall := slices.ContainsFunc(b.waiting, func(w waiter) bool { return b.light(w.hold) })
	var late []*conn
	for h := range b.holds {
		switch {
		case h.size-h.guess <= freeBytes:
		case recall && h.repayBy > 0 && now > h.repayBy:
			b.banned[h.conn.clientKey] = now + loanBan
			late = append(late, h.conn)
		case now > time.Duration(h.due.Load()) && !b.allows(h):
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
		h.size += bytes
		h.guess = 0
		b.count(h, bytes)
		b.wake()
	}
}
