package balance

import (
	"cmp"
	"slices"
)

// layout is the placement of all replicas while a plan is being made. All changes go through assign, which keeps the
// tallies and the brokers' free space up to date.
type layout struct {
	brokers    []*broker // interleaved by rack, so that neighbors are in different racks if possible
	up         []*broker // the brokers that are up, in the same order
	byID       map[int32]*broker
	partitions []*partition // sorted by topic and number
	topics     []tally
	total      tally
}

type broker struct {
	Broker
	index int // the broker's position in layout.brokers and in each tally
}

type partition struct {
	Partition
	original []*broker // the replicas before the plan
	replicas []*broker // the replicas after the plan
	topic    tally
}

// tally holds each broker's share of one topic, or of all topics.
type tally []share

type share struct {
	partitions []*partition // the partitions that have a replica on the broker
	leaders    int
	bytes      int64
}

func (t tally) of(b *broker) *share { return &t[b.index] }

func newLayout(brokers []Broker, partitions []Partition) *layout {
	l := &layout{byID: map[int32]*broker{}}
	for _, b := range alternateRacks(brokers) {
		l.addBroker(b)
	}
	for _, p := range partitions {
		l.partitions = append(l.partitions, &partition{Partition: p})
	}
	slices.SortFunc(l.partitions, func(a, b *partition) int {
		return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.number(), b.number()))
	})
	for _, p := range l.partitions {
		for _, id := range p.Replicas {
			if l.byID[id] == nil {
				l.addBroker(Broker{ID: id, Down: true})
			}
			p.original = append(p.original, l.byID[id])
		}
	}
	l.total = make(tally, len(l.brokers))
	for n, p := range l.partitions {
		if n == 0 || p.Topic != l.partitions[n-1].Topic {
			l.topics = append(l.topics, make(tally, len(l.brokers)))
		}
		p.topic = l.topics[len(l.topics)-1]
		l.assign(p, p.original)
	}
	return l
}

// alternateRacks returns the first broker of each rack, then the second broker of each rack, and so on.
func alternateRacks(brokers []Broker) []Broker {
	sorted := slices.Clone(brokers)
	slices.SortFunc(sorted, func(a, b Broker) int { return cmp.Compare(a.ID, b.ID) })
	rackSize := map[string]int{}
	round := map[int32]int{}
	for _, b := range sorted {
		round[b.ID] = rackSize[b.Rack]
		rackSize[b.Rack]++
	}
	slices.SortFunc(sorted, func(a, b Broker) int {
		return cmp.Or(cmp.Compare(round[a.ID], round[b.ID]), cmp.Compare(a.Rack, b.Rack))
	})
	return sorted
}

func (l *layout) addBroker(from Broker) {
	b := &broker{Broker: from, index: len(l.brokers)}
	l.byID[b.ID] = b
	l.brokers = append(l.brokers, b)
	if !b.Down {
		l.up = append(l.up, b)
	}
}

// assign replaces the replicas of a partition. The caller must not change the slice afterward.
func (l *layout) assign(p *partition, replicas []*broker) {
	p.topic.update(p, replicas)
	l.total.update(p, replicas)
	for _, b := range p.replicas {
		b.Room += p.Bytes * int64(p.copiesTo(b))
	}
	for _, b := range replicas {
		b.Room -= p.Bytes * int64(p.copiesTo(b))
	}
	p.replicas = replicas
}

// update adjusts the tally for p moving from its current replicas to next.
func (t tally) update(p *partition, next []*broker) {
	for n, b := range p.replicas {
		s := t.of(b)
		if n == 0 {
			s.leaders--
		}
		if !slices.Contains(next, b) {
			at := slices.Index(s.partitions, p)
			s.partitions = slices.Delete(s.partitions, at, at+1)
			s.bytes -= p.Bytes
		}
	}
	for n, b := range next {
		s := t.of(b)
		if n == 0 {
			s.leaders++
		}
		if !p.isOn(b) {
			s.partitions = append(s.partitions, p)
			s.bytes += p.Bytes
		}
	}
}

// move applies a step. If the receiving broker already has a replica, the two brokers swap places in the replica list.
func (l *layout) move(s step) {
	replicas := slices.Clone(s.partition.replicas)
	for n, b := range replicas {
		switch b {
		case s.from:
			replicas[n] = s.to
		case s.to:
			replicas[n] = s.from
		}
	}
	l.assign(s.partition, replicas)
}

func (l *layout) moves() []Move {
	var moves []Move
	for _, p := range l.partitions {
		if p.changed() {
			moves = append(moves, Move{Topic: p.Topic, Partition: p.number(), From: p.Replicas, To: idsOf(p.replicas), Bytes: p.Bytes})
		}
	}
	return moves
}

func idsOf(brokers []*broker) []int32 {
	ids := make([]int32, len(brokers))
	for n, b := range brokers {
		ids[n] = b.ID
	}
	return ids
}

func (p *partition) number() int32       { return p.Partition.Partition }
func (p *partition) changed() bool       { return !slices.Equal(p.original, p.replicas) }
func (p *partition) isOn(b *broker) bool { return slices.Contains(p.replicas, b) }

// copiesTo returns the number of copies needed to put a replica on b: 0 if b had one before the plan, and 1 otherwise.
func (p *partition) copiesTo(b *broker) int {
	if slices.Contains(p.original, b) {
		return 0
	}
	return 1
}

func (p *partition) without(b *broker) []*broker {
	return slices.DeleteFunc(slices.Clone(p.replicas), func(other *broker) bool { return other == b })
}

func (p *partition) shortage(needed, found int) error {
	return &ShortageError{Topic: p.Topic, Partition: p.number(), Needed: needed, Found: found}
}
