package controller

import (
	"slices"

	"github.com/leatlog/leat/internal/kafka/metadata"
)

// Changes of partitions when brokers are fenced, unfenced or removed. The change of the broker
// comes first.

func (c *Controller) fence(b *metadata.Broker) {
	c.propose([]metadata.Change{&metadata.BrokerFenceChange{ID: b.ID, Epoch: b.Epoch, Fenced: true, ControlledShutdown: b.ControlledShutdown}})
	c.propose(c.deactivate(b.ID, logsKept))
}

// editPartitions changes the partitions that want selects. change sets what is different in the
// next state of a partition; nil leaves that to [partitionEdit.finish].
func (c *Controller) editPartitions(want func(*metadata.Partition) bool, change func(*partitionEdit)) []metadata.Change {
	var changes []metadata.Change
	var rules partitionRules // of topic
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

// deactivate removes a broker that is no longer active from leadership and from the in-sync
// replicas. If its logs may have lost records, it is no longer eligible to lead, either.
func (c *Controller) deactivate(broker int32, left logs) []metadata.Change {
	return c.editPartitions(func(p *metadata.Partition) bool {
		if !slices.Contains(p.Replicas, broker) {
			return false
		}
		return p.Leader == broker || slices.Contains(p.ISR, broker) || (left != logsKept && remembers(p, broker))
	}, func(e *partitionEdit) { e.remove(broker, left) })
}

// remembers reports whether a replica that is not in sync may be elected.
func remembers(p *metadata.Partition, broker int32) bool {
	return slices.Contains(p.ELR, broker) || slices.Contains(p.LastKnownELR, broker)
}

// activate elects leaders for the partitions that have none and a replica on the broker, which is
// now active.
func (c *Controller) activate(broker int32) []metadata.Change {
	return c.editPartitions(func(p *metadata.Partition) bool { return p.Leader < 0 && slices.Contains(p.Replicas, broker) }, nil)
}

// settle adapts partitions to the state of their brokers when a controller becomes active. An
// earlier controller may have stopped between the change of a broker and that of its partitions.
func (c *Controller) settle() []metadata.Change {
	inactive := func(id int32) bool { return !c.image.Active(id) }
	return c.editPartitions(func(p *metadata.Partition) bool {
		return p.Leader < 0 || !slices.Contains(p.ISR, p.Leader) || slices.ContainsFunc(p.ISR, inactive)
	}, func(e *partitionEdit) { e.next.ISR = slices.DeleteFunc(slices.Clone(e.was.ISR), inactive) })
}
