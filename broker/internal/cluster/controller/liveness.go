package controller

import (
	"slices"

	"github.com/leatlog/leat/internal/kafka/metadata"
)

// This file updates partitions when a broker is fenced, unfenced or removed. The change to the broker is always
// proposed before the changes to its partitions.

func (c *Controller) fence(b *metadata.Broker) {
	c.propose([]metadata.Change{&metadata.BrokerFenceChange{ID: b.ID, Epoch: b.Epoch, Fenced: true, ControlledShutdown: b.ControlledShutdown}})
	c.propose(c.deactivate(b.ID, logsKept))
}

// editPartitions calls change on each partition selected by want, and returns the resulting metadata changes. If
// change is nil, only the rules in [partitionEdit.finish] are applied.
func (c *Controller) editPartitions(want func(*metadata.Partition) bool, change func(*partitionEdit)) []metadata.Change {
	var changes []metadata.Change
	var rules partitionRules // cached for the current topic
	var topic *metadata.Topic
	for t, p := range c.image.Partitions() {
		if !want(p) {
			continue
		}
		if t != topic {
			topic = t
			rules = c.rules(t)
		}
		e := editPartition(t.ID, p, rules)
		if change != nil {
			change(e)
		}
		if next := e.finish(); next != nil {
			changes = append(changes, next)
		}
	}
	return changes
}

// deactivate removes an inactive broker from every ISR and moves leadership away from it. If its logs may have lost
// records, it also becomes ineligible to lead.
func (c *Controller) deactivate(broker int32, left logs) []metadata.Change {
	return c.editPartitions(func(p *metadata.Partition) bool {
		if !slices.Contains(p.Replicas, broker) {
			return false
		}
		return p.Leader == broker || slices.Contains(p.ISR, broker) || (left != logsKept && remembers(p, broker))
	}, func(e *partitionEdit) { e.remove(broker, left) })
}

// remembers reports whether p still lists an out-of-sync broker as a possible leader, in ELR or LastKnownELR.
func remembers(p *metadata.Partition, broker int32) bool {
	return slices.Contains(p.ELR, broker) || slices.Contains(p.LastKnownELR, broker)
}

// activate tries to elect leaders for the leaderless partitions of a broker that has just become active.
func (c *Controller) activate(broker int32) []metadata.Change {
	return c.editPartitions(func(p *metadata.Partition) bool { return p.Leader < 0 && slices.Contains(p.Replicas, broker) }, nil)
}

// settle reconciles partitions with the state of their brokers when a controller becomes active. The previous
// controller may have stopped after updating a broker but before updating its partitions.
func (c *Controller) settle() []metadata.Change {
	inactive := func(id int32) bool { return !c.image.Active(id) }
	return c.editPartitions(func(p *metadata.Partition) bool {
		return p.Leader < 0 || !slices.Contains(p.ISR, p.Leader) || slices.ContainsFunc(p.ISR, inactive)
	}, func(e *partitionEdit) { e.next.ISR = slices.DeleteFunc(slices.Clone(e.was.ISR), inactive) })
}
