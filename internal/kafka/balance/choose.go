package balance

import (
	"cmp"
	"slices"
)

// fitsOn reports whether a broker may receive a replica of the partition (rule 1).
func (p *partition) fitsOn(b *broker) bool {
	if p.Pinned || b.Down || b.Cordoned || p.isOn(b) {
		return false
	}
	return p.Bytes <= b.Room || p.copiesTo(b) == 0
}

// inRackOf counts the partition's replicas in a broker's rack.
func (p *partition) inRackOf(b *broker) int {
	count := 0
	for _, replica := range p.replicas {
		if replica.Rack == b.Rack {
			count++
		}
	}
	return count
}

// compare is negative if the rules prefer the first broker for the partition.
func (l *layout) compare(p *partition, a, b *broker) int {
	return cmp.Or(
		falseFirst(a.Down, b.Down),
		falseFirst(a.Cordoned, b.Cordoned),
		cmp.Compare(p.inRackOf(a), p.inRackOf(b)),
		cmp.Compare(len(p.topic.of(a).partitions), len(p.topic.of(b).partitions)),
		cmp.Compare(len(l.total.of(a).partitions), len(l.total.of(b).partitions)),
		cmp.Compare(l.total.of(a).bytes, l.total.of(b).bytes),
	)
}

func falseFirst(a, b bool) int {
	switch {
	case a == b:
		return 0
	case b:
		return -1
	}
	return 1
}

// bestBroker returns the best eligible broker for an additional replica of a partition, or nil if none is eligible.
//
// Ties go to the first broker found. The search starts after the partition's leader, at a distance that varies with
// the partition number. A broker's partitions therefore have different followers, which will share its work if it
// fails.
func (l *layout) bestBroker(p *partition, eligible func(*broker) bool) *broker {
	first := 0
	if len(p.replicas) > 0 && len(l.up) > 1 {
		round := int(p.number()) / len(l.up)
		first = p.replicas[0].index + 1 + round%(len(l.brokers)-1)
	}
	var best *broker
	for n := range l.brokers {
		b := l.brokers[(first+n)%len(l.brokers)]
		if !eligible(b) {
			continue
		}
		if best == nil || l.compare(p, b, best) < 0 {
			best = b
		}
	}
	return best
}

// worstReplica returns the replica that a partition should give up first. In a tie, the preferred leader stays.
func (l *layout) worstReplica(p *partition) *broker {
	return slices.MaxFunc(p.replicas, func(a, b *broker) int {
		return cmp.Or(l.compare(p, a, b), falseFirst(a != p.replicas[0], b != p.replicas[0]))
	})
}

// spreadRacks moves one replica of each partition that has too many replicas in one rack (rule 2 in the package
// comment). It reports whether it moved any.
func (l *layout) spreadRacks() bool {
	moved := false
	for _, p := range l.partitions {
		from := slices.MaxFunc(p.replicas, func(a, b *broker) int {
			return cmp.Or(cmp.Compare(p.inRackOf(a), p.inRackOf(b)), l.compare(p, a, b))
		})
		to := l.bestBroker(p, p.fitsOn)
		if to != nil && p.inRackOf(from) > p.inRackOf(to)+1 {
			l.move(step{p, from, to})
			moved = true
		}
	}
	return moved
}
