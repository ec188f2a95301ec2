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
	// parkedFraction of Limits.Memory is what the requests of a client may hold while they wait for its penalties.
	parkedFraction = 128
)

// turns orders the expensive requests of a client.
//
// A penalty is known only after the work. Without turns, a client could send an expensive request on each of its
// connections before the first penalty. So a turn begins when the earlier penalties of the client are over, and it ends
// when its own penalty is in the account. Closing the connection does not shorten the wait of the next one.
type turns struct {
	taken  chan struct{} // has an element for each handler that works in a turn
	first  chan struct{} // has an element while a handler waits for the penalties; others wait behind it
	parked atomic.Int64  // memory of a budget that these handlers hold
}

func newTurns() turns {
	return turns{taken: make(chan struct{}, 1+runtime.GOMAXPROCS(0)/coresPerTurn), first: make(chan struct{}, 1)}
}

// awaitTurn implements wire.Conn.AwaitTurn.
func (c *conn) awaitTurn() bool {
	if c.hasTurn || c.tryTurn() {
		return true
	}
	limits, t := &c.server.cfg.Limits, &c.account.turns
	// Other clients need the memory of a request that would wait for seconds.
	if memory := int64(c.calling.memory()); memory > freeBytes && limits.Memory > 0 {
		defer t.parked.Add(-memory)
		if t.parked.Add(memory) > int64(limits.Memory/parkedFraction) {
			_ = c.exceeds(memorySetting) // the handler answers with an error, so the connection stays open
			return false
		}
	}
	c.handOver()
	began := time.Now()
	ctx, cancel := context.WithDeadline(c.ctx, c.calling.arrived.Add(limits.RequestTime))
	defer cancel()
	c.queueForTurn(ctx)
	c.server.cfg.Metrics.ClientSlowed(time.Since(began))
	if !c.hasTurn && c.ctx.Err() == nil {
		_ = c.exceeds(timeSetting)
	}
	return c.hasTurn
}

// queueForTurn returns when the connection has a turn, or when ctx ends.
func (c *conn) queueForTurn(ctx context.Context) {
	first := c.account.turns.first
	select {
	case first <- struct{}{}:
		defer func() { <-first }()
	case <-ctx.Done():
		return
	}
	for !c.tryTurn() {
		select {
		case <-time.After(c.debt()):
		case <-ctx.Done():
			return
		}
	}
}

// tryTurn takes a turn unless the client has penalties, and reports whether it did. It waits only for handlers that work.
func (c *conn) tryTurn() bool {
	c.account.turns.taken <- struct{}{}
	if c.hasTurn = true; c.debt() > 0 {
		c.endTurn()
	}
	return c.hasTurn
}

// endTurn ends the turn of the connection, if it has one.
func (c *conn) endTurn() {
	if c.hasTurn {
		c.hasTurn = false
		<-c.account.turns.taken
	}
}
