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

// budget manages one half of Limits.Memory. A request waits until [limit.Shares] lets its client have the memory, and
// then receives all of it at once.
//
// A connection can hold memory for a long time, for example if the client sends half a request and stalls. That is
// harmless while memory is plentiful, so the budget ignores it. But once other requests are waiting, the budget
// closes overdue connections whose clients have used up their share.
//
// That alone doesn't stop slow clients at many different addresses. Each takes half of the remaining memory without
// ever becoming overdue, so eight of them leave almost nothing. A client that holds little memory, called a light
// client, can therefore borrow from an extra pool that is a quarter of the budget's size. A loan is due after
// stallTime, regardless of progress. If it is late and another light client is waiting, the budget closes the
// connection and bans the client from borrowing for loanBan. The client can still wait for its regular share.
type budget struct {
	limits *atomic.Pointer[Limits]

	mu      sync.Mutex
	shares  limit.Shares[uint64] // by conn.clientKey
	loans   limit.Shares[uint64]
	banned  map[uint64]time.Duration // when each client may borrow again, in server uptime
	holds   map[*hold]bool
	waiting []waiter    // oldest first
	timer   *time.Timer // runs evict while requests wait
}

// hold is a reservation of memory from a budget. The budget's lock guards size, guess and repayBy.
type hold struct {
	budget  *budget // nil if the request needs none
	conn    *conn
	size    int
	guess   int           // the part of size that is for a response of unknown size
	due     atomic.Int64  // when the hold becomes overdue, in server uptime
	repayBy time.Duration // when the loan is due, in server uptime; 0 if this isn't a loan
}

type waiter struct {
	*hold
	granted chan struct{}
}

const (
	// evictionCheck is the time between two searches for connections to evict.
	evictionCheck = 250 * time.Millisecond
	// loanBan is how long a client is barred from borrowing after it has kept a loan for too long.
	loanBan = time.Minute
)

// acquire blocks until it can reserve size + h.guess bytes. The hold becomes overdue after stallTime, unless the
// caller extends it.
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

// grant reserves h's memory from its client's share, and reports whether there was enough.
func (b *budget) grant(h *hold) bool {
	if !b.allows(h) {
		return false
	}
	b.give(h)
	return true
}

// lendable returns the size of the loan pool.
func (b *budget) lendable() int { return b.limits.Load().Memory / 2 / 4 }

// light reports whether h qualifies for a loan: it must fit in the pool, and its client must hold little memory and
// not be banned.
func (b *budget) light(h *hold) bool {
	client := h.conn.clientKey
	return h.size <= b.lendable() && b.shares.Held(client)+b.loans.Held(client) <= b.lendable()/4 && b.banned[client] <= h.conn.server.uptime()
}

// lend reserves h's memory from the loan pool, and reports whether it succeeded.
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

// count charges bytes to the client's share or, if h is a loan, to its loans.
func (b *budget) count(h *hold, bytes int) {
	if h.repayBy > 0 {
		b.loans.Add(h.conn.clientKey, bytes)
	} else {
		b.shares.Add(h.conn.clientKey, bytes)
	}
}

// remove frees h's memory, if it has any, and offers it to waiting requests.
func (b *budget) remove(h *hold) {
	if b.holds[h] {
		delete(b.holds, h)
		b.count(h, -h.size)
		b.wake()
	}
}

// wake hands out memory to waiting requests. Shares go to the oldest first, so that none starves. Loans go to the
// newest first, or a new request could be stuck until hundreds of slow ones had each had their loan.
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

// extend resets the hold's deadline to the given duration from now.
func (h *hold) extend(patience time.Duration) {
	if h.budget != nil {
		h.due.Store(int64(h.conn.server.uptime() + patience))
	}
}

// settle replaces the estimated response size with the actual one. It never waits, because the memory is already
// allocated.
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
