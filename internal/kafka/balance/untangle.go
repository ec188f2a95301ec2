package balance

import "slices"

// If the racks differ in size, evenly spread replicas don't always allow evenly spread leaders. For example, three
// brokers may have replicas of only two partitions among them, so one of the three can't lead any. That broker then
// swaps a replica with another broker, to join a partition whose leadership it can take over.

// untangleLeaders swaps replicas between brokers wherever that allows a topic's leaders to be spread more evenly. It
// reports whether it swapped any.
func (l *layout) untangleLeaders() bool {
	changed := false
	for _, topic := range l.topics {
		for _, needy := range l.up {
			for l.swapToLead(topic, needy) {
				changed = true
			}
		}
	}
	return changed
}

// swapToLead lets a broker take over one partition from a broker that leads at least two more of the topic's partitions.
// It reports whether that was possible.
func (l *layout) swapToLead(topic tally, needy *broker) bool {
	for _, other := range l.up {
		join, leave, ok := findSwap(topic, needy, other)
		if !ok {
			continue
		}
		l.move(join)
		l.move(leave)
		l.move(step{join.partition, join.partition.replicas[0], needy})
		return true
	}
	return false
}

func findSwap(topic tally, needy, other *broker) (join, leave step, ok bool) {
	replicas := replicaRole{mayCopy: true}
	theirs, own := topic.of(other).partitions, topic.of(needy).partitions
	joined := slices.IndexFunc(theirs, func(p *partition) bool {
		busyLeader := topic.of(p.replicas[0]).leaders >= topic.of(needy).leaders+2
		return busyLeader && replicas.allows(step{p, other, needy})
	})
	if joined < 0 {
		return step{}, step{}, false
	}
	left := slices.IndexFunc(own, func(p *partition) bool { return p.replicas[0] != needy && replicas.allows(step{p, needy, other}) })
	if left < 0 {
		return step{}, step{}, false
	}
	return step{theirs[joined], other, needy}, step{own[left], needy, other}, true
}
