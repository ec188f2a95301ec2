package controller

import (
	"maps"
	"slices"
	"time"

	"github.com/leatlog/leat/internal/kafka/balance"
	"github.com/leatlog/leat/internal/kafka/metadata"
)

// A broker is away if it has replicas but is fenced or unregistered. When a broker has been away for Config.HealAfter,
// the controller heals its partitions: it moves the broker's replicas to other brokers, some at a time.
//
// These are ordinary reassignments. The old replica is removed only when the new one is in sync, and each check decides
// afresh from the metadata. So the following events need no recovery of their own:
//
//   - The broker returns. Moves that have started are completed, and the broker keeps its other replicas.
//   - The controller fails over. Moves that have started continue. The new controller doesn't know how long the broker
//     has been away, so it waits for HealAfter before it starts more.
//   - A second broker goes away, for example the destination of a move. No more moves start. The cause may be a network
//     or zone outage, and copying that much data would overload the brokers that are left.
//
// Partitions without a leader are left alone. There is nothing to copy from, and the absent broker may have the only
// complete log.

// healCheck is the interval between two checks for brokers that are away.
const healCheck = time.Second

// healing is what the active controller remembers between two checks.
type healing struct {
	checked time.Time
	away    map[int32]*absence
}

type absence struct {
	since    time.Time
	spedUp   bool     // speedUpMoves has already raised the throttle during this absence
	obstacle Obstacle // the most recently reported obstacle, if any
}

// Obstacle says why the controller can't heal a broker's partitions, and what an operator can do about it.
type Obstacle string

const (
	severalAway Obstacle = "several brokers are away. Start them, or run `leat cluster drain ID` for each one that is lost"
	noRoom      Obstacle = "no other broker can take them. Start the broker, add another one, or free some disk space"
	noLeader    Obstacle = "their partitions have no leader to copy from. Start the broker with its disk"
)

// heal moves replicas off a broker that has been away for too long, if it's time for a check.
func (c *Controller) heal() {
	if !c.active || c.cfg.HealAfter <= 0 || c.now.Sub(c.healing.checked) < healCheck {
		return
	}
	c.healing.checked = c.now
	c.trackAbsences()
	for _, id := range slices.Sorted(maps.Keys(c.healing.away)) {
		switch {
		case c.now.Sub(c.healing.away[id].since) < c.cfg.HealAfter:
		case len(c.healing.away) > 1:
			c.reportObstacle(id, severalAway)
		default:
			c.cancelMovesTo(id)
			c.speedUpMoves(id)
			c.moveReplicasOff(id)
		}
	}
}

// trackAbsences updates which brokers are away.
func (c *Controller) trackAbsences() {
	holders := map[int32]bool{}
	for _, p := range c.image.Partitions() {
		for _, id := range p.Replicas {
			holders[id] = true
		}
	}
	for id := range holders {
		if !c.image.Alive(id) && c.healing.away[id] == nil {
			c.healing.away[id] = &absence{since: c.now}
		}
	}
	for _, id := range slices.Sorted(maps.Keys(c.healing.away)) {
		switch {
		case c.image.Alive(id):
			delete(c.healing.away, id)
		case !holders[id]:
			delete(c.healing.away, id)
			c.note(Healed{Broker: id})
		}
	}
}

// cancelMovesTo cancels the moves that would wait forever for a dead broker to catch up.
func (c *Controller) cancelMovesTo(dead int32) {
	var changes []metadata.Change
	var cancelled []metadata.TopicPartition
	for t, p := range c.image.Partitions() {
		if p.Leader < 0 || !moveWaitsFor(p, dead) {
			continue
		}
		change, refusal := cancel(p, editPartition(t.ID, p, c.rules(t)))
		if refusal != nil {
			continue // the next check tries again, when an original replica may have caught up
		}
		changes = append(changes, change)
		cancelled = append(cancelled, metadata.TopicPartition{Topic: t.Name, Partition: p.ID})
	}
	if len(changes) > 0 {
		c.propose(changes)
		c.note(MovesCancelled{Broker: dead, Partitions: cancelled})
	}
}

// moveWaitsFor reports whether a partition is moving, and can't complete the move until a broker is in sync. That's the
// case if the broker is being added, or if the move is still incomplete although the rest of its target is in sync.
func moveWaitsFor(p *metadata.Partition, broker int32) bool {
	if !p.Moving() {
		return false
	}
	target := withoutAll(p.Replicas, p.Removing)
	behind := withoutAll(target, p.ISR)
	return slices.Contains(p.Adding, broker) || slices.Equal(behind, []int32{broker})
}

// speedUpMoves raises the throttle on a dead broker's ongoing moves to the healing rate. Otherwise a slow drain that
// began while the broker was alive would hold up healing. The throttle is raised only once per absence, so an
// operator can lower it again.
func (c *Controller) speedUpMoves(dead int32) {
	a := c.healing.away[dead]
	if a.spedUp {
		return
	}
	a.spedUp = true
	delaysHealing := func(p *metadata.Partition) bool {
		slow := p.MoveRate > 0 && p.MoveRate < c.cfg.Moves.Rate
		return slow && slices.Contains(p.Replicas, dead)
	}
	c.propose(c.editPartitions(delaysHealing, func(e *partitionEdit) { e.next.MoveRate = c.cfg.Moves.Rate }))
}

// moveReplicasOff starts as many moves as Config.Moves allows.
func (c *Controller) moveReplicasOff(dead int32) {
	var moving, leaderless int
	for _, p := range c.image.Partitions() {
		switch {
		case !slices.Contains(p.Replicas, dead):
		case p.Leader < 0:
			leaderless++
		case p.Moving():
			moving++
		}
	}
	if moving >= c.cfg.Moves.AtOnce {
		return
	}
	brokers, partitions, ok := c.survey()
	if !ok {
		return
	}
	moves, shortage := balance.Drain(brokers, partitions, dead)
	started, _ := c.startMoves(moves, c.cfg.Moves.AtOnce-moving)
	switch {
	case len(started) > 0:
		c.healing.away[dead].obstacle = ""
		c.note(HealingBegun{Broker: dead, Partitions: started})
	case shortage != nil:
		c.reportObstacle(dead, noRoom)
	case leaderless > 0:
		c.reportObstacle(dead, noLeader)
	}
}

func (c *Controller) reportObstacle(broker int32, obstacle Obstacle) {
	if a := c.healing.away[broker]; a.obstacle != obstacle {
		a.obstacle = obstacle
		c.note(HealingBlocked{Broker: broker, Obstacle: obstacle})
	}
}
