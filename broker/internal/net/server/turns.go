package server

import (
	"context"
	"runtime"
	"sync/atomic"
	"time"
)

const (
	// coresPerTurn is the number of processors for which a client gets another turn.
	coresPerTurn = 16
	// freeTurns is the sum of penalties that the turns of a client can collect before the next one has to wait.
	freeTurns = 100 * time.Millisecond
	// parkedFraction of Limits.Memory is what the requests of a client may hold while they wait for its penalties.
	parkedFraction = 128
)

// turns paces the expensive work of a client.
//
// A penalty is known only after the work. Without turns, a client could send an expensive request on each of its
// connections before the first penalty. So a turn begins when the penalties of the earlier turns are over. Closing the
// connection does not shorten the wait of the next one.
type turns struct {
	taken  chan struct{} // has an element for each handler that works in a turn
	first  chan struct{} // has an element for the one request that waits for the penalties; others wait behind it
	parked atomic.Int64  // memory of a budget that requests hold which had to wait
}

func newTurns() turns {
	return turns{taken: make(chan struct{}, 1+runtime.GOMAXPROCS(0)/coresPerTurn), first: make(chan struct{}, 1)}
}

// awaitTurn implements wire.Conn.AwaitTurn.
//
// Without a turn it closes the connection, because an error for the batch could reorder records. A partition accepts any
// sequence number from a producer that it does not know. So the next batch on the connection would overtake the first one.
func (c *conn) awaitTurn() bool {
	if c.tryTurn() {
		return true
	}
	if err := c.park(c.calling); err != nil {
		c.close(err)
	}
	return c.hasTurn
}

// park waits for a turn, or returns the reason to close the connection.
func (c *conn) park(p *pending) error {
	limits := &c.server.cfg.Limits
	if memory := int64(p.memory()); c.parked == 0 && memory > freeBytes && limits.Memory > 0 {
		c.parked = memory // until leaveTurns, so that no later request displaces this one
		// One request of any size may wait, so that its client makes progress.
		if c.account.turns.parked.Add(memory) > max(memory, int64(limits.Memory/parkedFraction)) {
			return c.exceeds(memorySetting)
		}
		p.work.extend(0, stallTime) // afterwards, it must give way to requests that need its memory
	}
	c.handOver()
	c.reportSlowed(turnCause)
	began := time.Now()
	defer func() { c.server.cfg.Metrics.ClientSlowed(time.Since(began)) }()
	ctx, cancel := context.WithDeadline(c.ctx, p.arrived.Add(limits.RequestTime))
	defer cancel()
	switch {
	case c.queueForTurn(ctx):
		return nil
	case c.ctx.Err() != nil:
		return errDrained
	}
	return c.exceeds(timeSetting)
}

// queueForTurn reports whether the connection has got a turn before ctx ended. A request stays first for all its turns.
// Otherwise the requests of an overloaded client would all finish late, or time out together.
func (c *conn) queueForTurn(ctx context.Context) bool {
	if !c.isFirst {
		select {
		case c.account.turns.first <- struct{}{}:
			c.isFirst = true
		case <-ctx.Done():
			return false
		}
	}
	for !c.tryTurn() {
		select {
		case <-time.After(c.chargeTurn(0)):
		case <-ctx.Done():
			return false
		}
	}
	return true
}

// tryTurn takes a turn unless earlier ones have penalties, and reports whether it did. It waits only for handlers that work.
func (c *conn) tryTurn() bool {
	c.account.turns.taken <- struct{}{}
	if c.hasTurn = true; c.chargeTurn(0) > 0 {
		c.endTurn(0)
	}
	return c.hasTurn
}

// endTurn implements wire.Conn.EndTurn.
func (c *conn) endTurn(penalty time.Duration) {
	if c.hasTurn {
		c.chargeTurn(penalty)
		c.hasTurn = false
		<-c.account.turns.taken
	}
}

// leaveTurns lets the next request be first, when the handler has returned or panicked.
func (c *conn) leaveTurns() {
	c.endTurn(0)
	if c.isFirst {
		<-c.account.turns.first
	}
	if c.parked > 0 {
		c.account.turns.parked.Add(-c.parked)
	}
	c.calling, c.isFirst, c.parked = nil, false, 0
}

// chargeTurn adds a penalty, and returns the time until the next turn of the client can begin.
func (c *conn) chargeTurn(penalty time.Duration) time.Duration {
	return c.server.charge(&c.account.turnsPaid, penalty, freeTurns)
}
