// Package balance decides which brokers store the replicas of each partition. New topics, rebalances, drains, changes
// of the replication factor and the healing of dead brokers all follow the same rules. If two rules conflict, the
// earlier one wins:
//
//  1. A broker receives a replica only if it's up, isn't cordoned, and has room for the partition. New partitions are
//     empty, so [Place] doesn't look at the room.
//  2. Each partition's replicas are spread over the racks as evenly as possible.
//  3. Each topic's replicas are spread evenly over the brokers, and so are its preferred leaders. Even totals wouldn't
//     be enough, because the partitions of an idle topic don't make up for the partitions of a busy one.
//  4. The brokers have similar totals of replicas, and of preferred leaders.
//  5. The brokers store similar numbers of bytes.
//
// Only [Rebalance] copies replicas for the sake of these rules. The other functions copy what their task requires, and
// use the rules to choose the destinations. The same input always gives the same plan.
package balance

import (
	"fmt"
	"slices"
)

// Broker is a broker that can store replicas. If a partition refers to a broker that isn't in the list of brokers,
// that broker is considered down.
type Broker struct {
	ID       int32
	Rack     string
	Down     bool
	Cordoned bool
	// Room is the number of bytes that a plan may copy to the broker (see [Room]). Moving replicas off the broker doesn't
	// increase Room, because the incoming replicas may arrive before that space is freed.
	Room int64
}

// Room returns how many bytes may be copied to a broker, given its free disk space and the size of its logs. A tenth of
// the space that the logs can use must stay free for new records. The result is negative if the disk is already fuller.
func Room(free, stored int64) int64 { return free - (free+stored)/10 }

// Partition is a partition with its current replicas. The first replica is the preferred leader.
type Partition struct {
	Topic     string
	Partition int32
	Replicas  []int32
	Bytes     int64 // the size of one replica
	Pinned    bool  // the partition counts toward its brokers' load, but the plan must not change it
}

// Move changes the replicas of a partition, or their order. Plans list their moves by topic and partition.
type Move struct {
	Topic     string  `json:"topic"`
	Partition int32   `json:"partition"`
	From      []int32 `json:"from"`
	To        []int32 `json:"to"`
	Bytes     int64   `json:"size_bytes"` // the size of one replica
}

// Added returns the brokers to which a replica must be copied.
func (m *Move) Added() []int32 {
	return slices.DeleteFunc(slices.Clone(m.To), func(id int32) bool { return slices.Contains(m.From, id) })
}

// Copies returns the number of replicas that must be copied.
func (m *Move) Copies() int { return len(m.Added()) }

// ShortageError reports that too few brokers are eligible to store a partition's replicas.
type ShortageError struct {
	Topic         string
	Partition     int32
	Needed, Found int
}

// Error implements error.
func (e *ShortageError) Error() string {
	return fmt.Sprintf("partition %s-%d needs %d brokers, but only %d can have its replicas. A new replica needs a broker that is up, "+
		"isn't drained, and will still have a tenth of its space free: add such a broker, or use a lower replication factor",
		e.Topic, e.Partition, e.Needed, e.Found)
}

// Place returns the replicas of count new partitions. The brokers that are up take turns as leaders, beginning with the
// one at position start. As in Kafka, brokers that are down become followers if there aren't enough others.
//
// The caller passes at least factor brokers. None of them may be cordoned, and at least one must be up.
func Place(brokers []Broker, start, count, factor int) [][]int32 {
	partitions := make([]Partition, count)
	for n := range partitions {
		partitions[n].Partition = int32(n)
	}
	l := newLayout(brokers, partitions)
	for n, p := range l.partitions {
		l.assign(p, []*broker{l.up[(start+n)%len(l.up)]})
		for len(p.replicas) < factor {
			follower := l.bestBroker(p, func(b *broker) bool { return !p.isOn(b) })
			l.assign(p, append(slices.Clone(p.replicas), follower))
		}
	}
	l.refine()
	placed := make([][]int32, count)
	for n, p := range l.partitions {
		placed[n] = idsOf(p.replicas)
	}
	return placed
}

// Rebalance returns the moves that make a cluster follow the rules, for example after a broker was added.
func Rebalance(brokers []Broker, partitions []Partition) []Move {
	l := newLayout(brokers, partitions)
	l.levelCounts()
	for l.untangleLeaders() {
		l.levelCounts()
	}
	withoutTrades := l.moves()
	for l.levelBytes() {
		l.levelCounts()
	}
	if l.untangleLeaders() {
		return withoutTrades // rarely, balancing bytes unbalances the leaders, which matter more
	}
	return l.moves()
}

// Drain returns the moves that take all replicas off a broker. If some replicas have nowhere to go, Drain returns the
// moves of the others together with a [*ShortageError].
func Drain(brokers []Broker, partitions []Partition, id int32) ([]Move, error) {
	l := newLayout(brokers, partitions)
	drained, known := l.byID[id]
	if !known {
		return nil, nil
	}
	drained.Cordoned = true
	var shortage error
	for _, p := range l.partitions {
		if p.Pinned || !p.isOn(drained) {
			continue
		}
		l.assign(p, p.without(drained))
		to := l.bestBroker(p, p.fitsOn)
		l.assign(p, p.original)
		if to != nil {
			l.move(step{p, drained, to})
		} else if shortage == nil {
			shortage = p.shortage(len(p.replicas), len(p.replicas)-1)
		}
	}
	l.refine()
	return l.moves(), shortage
}

// SetFactor returns the moves that change the replication factor of the given topics, or a [*ShortageError].
func SetFactor(brokers []Broker, partitions []Partition, topics []string, factor int) ([]Move, error) {
	l := newLayout(brokers, partitions)
	for _, p := range l.partitions {
		if p.Pinned || !slices.Contains(topics, p.Topic) {
			continue
		}
		for len(p.replicas) > factor {
			l.assign(p, p.without(l.worstReplica(p)))
		}
		for len(p.replicas) < factor {
			to := l.bestBroker(p, p.fitsOn)
			if to == nil {
				return nil, p.shortage(factor, len(p.replicas))
			}
			l.assign(p, append(slices.Clone(p.replicas), to))
		}
	}
	l.refine()
	return l.moves(), nil
}
