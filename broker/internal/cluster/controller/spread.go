package controller

import (
	"slices"
	"time"

	"github.com/leatlog/leat/internal/kafka/balance"
)

// The controller can balance replicas without an operator. If a broker has many more replicas than
// another and the cluster is healthy, the controller makes a plan with [balance.Rebalance] and reassigns
// some partitions at a time until the plan is done.

// Spread configures when the controller moves replicas to balance the brokers.
type Spread struct {
	// Check is the interval between checks. Zero disables them.
	Check time.Duration
	// Percent is the allowed difference between the brokers with the most and the fewest replicas,
	// as a share of the average.
	Percent int32
}

// spreadPause is the interval between checks while a plan is in progress.
const spreadPause = time.Second

// spreading tracks the progress of automatic replica balancing.
type spreading struct {
	checked time.Time      // time of the last check
	moves   []balance.Move // not started yet
	running bool           // a plan is being carried out
}

// nextSpreadCheck returns the time of the next check, zero for never.
func (c *Controller) nextSpreadCheck() time.Time {
	switch {
	case !c.active || c.cfg.Spread.Check <= 0:
		return time.Time{}
	case c.spread.running:
		return c.spread.checked.Add(spreadPause)
	}
	return c.spread.checked.Add(c.cfg.Spread.Check)
}

// spreadReplicas makes a plan or continues with it, if it is time for a check.
func (c *Controller) spreadReplicas() {
	if next := c.nextSpreadCheck(); next.IsZero() || c.now.Before(next) {
		return
	}
	c.spread.checked = c.now
	if !c.healthy() {
		return // for example because the last moves are not finished
	}
	if !c.spread.running {
		c.spread.moves = c.spreadPlan()
		if len(c.spread.moves) == 0 {
			return
		}
		c.spread.running = true
		c.note(RebalanceBegun{Partitions: len(c.spread.moves), Copies: copies(c.spread.moves)})
	}
	started, rest := c.startMoves(c.spread.moves, c.cfg.Moves.AtOnce)
	if len(started) > 0 {
		c.spread.moves = rest
		return
	}
	c.spread.moves = nil
	c.spread.running = false
	c.note(RebalanceEnded{})
	if c.cfg.Imbalance.Check > 0 {
		c.propose(c.balance())
	}
}

// postponeSpreading drops the rest of the plan, if there is one, and waits a whole interval before the next check.
func (c *Controller) postponeSpreading() { c.spread = spreading{checked: c.now} }

// healthy reports whether all replicas are in sync and none are being reassigned.
func (c *Controller) healthy() bool {
	for _, p := range c.image.Partitions() {
		if len(p.ISR) != len(p.Replicas) || p.Moving() {
			return false
		}
	}
	return true
}

// spreadPlan returns the moves that would balance the brokers, or nil if they are balanced well enough.
func (c *Controller) spreadPlan() []balance.Move {
	brokers, partitions, ok := c.survey()
	if !ok {
		return nil
	}
	brokers = slices.DeleteFunc(brokers, func(b balance.Broker) bool { return b.Down })
	load := map[int32]int{}
	total := 0
	for _, p := range partitions {
		total += len(p.Replicas)
		for _, id := range p.Replicas {
			load[id]++
		}
	}
	if !c.uneven(brokers, load, total) {
		return nil
	}
	moves := balance.Rebalance(brokers, partitions)
	if copies(moves) == 0 {
		return nil // racks, full disks or cordons rule out a better placement
	}
	return moves
}

// uneven reports whether the gap between the most loaded broker and the least loaded uncordoned broker is too large.
func (c *Controller) uneven(brokers []balance.Broker, load map[int32]int, total int) bool {
	most, fewest := 0, -1
	for _, b := range brokers {
		most = max(most, load[b.ID])
		if !b.Cordoned && (fewest < 0 || load[b.ID] < fewest) {
			fewest = load[b.ID]
		}
	}
	more := most - fewest
	return fewest >= 0 && more > 1 && more*100*len(brokers) > total*int(c.cfg.Spread.Percent)
}

func copies(moves []balance.Move) int {
	count := 0
	for n := range moves {
		count += moves[n].Copies()
	}
	return count
}

// holdsNothing reports whether a broker has no replicas, even though partitions exist and it isn't cordoned.
func (c *Controller) holdsNothing(broker int32) bool {
	for _, p := range c.image.Partitions() {
		if slices.Contains(p.Replicas, broker) {
			return false
		}
	}
	return c.image.PartitionCount() > 0 && !c.image.Cordoned(broker)
}
