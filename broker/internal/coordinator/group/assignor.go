package group

import (
	"cmp"
	"math"
	"slices"
	"strings"

	"github.com/leatlog/leat/internal/kafka/metadata"
)

// These are the names of the server-side assignors.
const (
	UniformAssignor = "uniform"
	RangeAssignor   = "range"
)

// Assignors returns the names of the server-side assignors. The first one is the default.
func Assignors() []string { return []string{UniformAssignor, RangeAssignor} }

type assignee struct {
	id         string
	instanceID *string
	topics     []int // subscribed topics, as indexes into the list of topics, ascending
	previous   assignment
}

// assignedTopic is a topic with partitions to assign.
type assignedTopic struct {
	id         metadata.UUID
	partitions int32
}

// assign assigns each partition of the topics to one of the members that subscribe to it. It
// returns the assignments in the order of the members, which must be sorted by id.
func assign(assignor string, members []assignee, topics []assignedTopic) []assignment {
	b := newBalancer(members, topics)
	switch {
	case assignor == RangeAssignor:
		b.assignRange()
	case sameTopics(members):
		b.assignEvenly()
	default:
		b.assignBalanced()
	}
	list := make([]assignment, len(members))
	for i := range members {
		list[i] = assignment{}
		for t, partitions := range b.given[i] {
			if len(partitions) > 0 {
				slices.Sort(partitions)
				list[i][topics[t].id] = partitions
			}
		}
	}
	return list
}

func sameTopics(members []assignee) bool {
	for i := 1; i < len(members); i++ {
		if !slices.Equal(members[i].topics, members[0].topics) {
			return false
		}
	}
	return true
}

// balancer is an assignment in the making. Members and topics are identified by their indexes.
type balancer struct {
	members []assignee
	topics  []assignedTopic
	readers [][]int           // each topic's subscribers
	given   []map[int][]int32 // for each member, by topic
	load    []int             // each member's number of partitions
	taken   [][]bool          // by topic and partition
}

func newBalancer(members []assignee, topics []assignedTopic) *balancer {
	b := &balancer{members: members, topics: topics, readers: make([][]int, len(topics)), load: make([]int, len(members))}
	for m := range members {
		b.given = append(b.given, map[int][]int32{})
		for _, t := range members[m].topics {
			b.readers[t] = append(b.readers[t], m)
		}
	}
	for _, topic := range topics {
		b.taken = append(b.taken, make([]bool, topic.partitions))
	}
	return b
}

func (b *balancer) give(member, topic int, partition int32) {
	b.given[member][topic] = append(b.given[member][topic], partition)
	b.load[member]++
	b.taken[topic][partition] = true
}

// keep gives a member the partitions that it had before, until its load reaches limit.
func (b *balancer) keep(member, limit int) {
	for _, t := range b.members[member].topics {
		for _, p := range b.members[member].previous[b.topics[t].id] {
			if b.load[member] < limit && p >= 0 && p < b.topics[t].partitions && !b.taken[t][p] {
				b.give(member, t, p)
			}
		}
	}
}

// sortedIndexes returns the numbers from 0 to n-1 in the order of compare. Equal ones stay in ascending order.
func sortedIndexes(n int, compare func(x, y int) int) []int {
	order := make([]int, n)
	for i := range order {
		order[i] = i
	}
	slices.SortStableFunc(order, compare)
	return order
}

// assignRange assigns a range of the partitions of each topic to each member. The first members get
// one more partition if the numbers do not divide evenly. Static members come first, in the order
// of their instance ids, so that they get the same ranges when they return.
func (b *balancer) assignRange() {
	for t, readers := range b.readers {
		slices.SortStableFunc(readers, func(i, j int) int {
			x, y := &b.members[i], &b.members[j]
			switch {
			case x.instanceID != nil && y.instanceID != nil:
				return strings.Compare(*x.instanceID, *y.instanceID)
			case x.instanceID != nil:
				return -1
			case y.instanceID != nil:
				return 1
			}
			return strings.Compare(x.id, y.id)
		})
		next := int32(0)
		for i, m := range readers {
			n := b.topics[t].partitions / int32(len(readers))
			if int32(i) < b.topics[t].partitions%int32(len(readers)) {
				n++
			}
			for range n {
				b.give(m, t, next)
				next++
			}
		}
	}
}

// assignEvenly handles groups whose members all subscribe to the same topics. The members' partition counts differ by
// at most one, and as few partitions as possible move.
func (b *balancer) assignEvenly() {
	if len(b.members) == 0 {
		return
	}
	total := 0
	for _, t := range b.members[0].topics {
		total += int(b.topics[t].partitions)
	}
	quota, extra := total/len(b.members), total%len(b.members)
	for m := range b.members {
		b.keep(m, quota)
	}
	for m := range b.members { // give the remainder to members that already own those partitions, so that fewer move
		if extra > 0 && b.load[m] == quota {
			b.keep(m, quota+1)
			extra -= b.load[m] - quota
		}
	}
	var free []func(member int)
	for _, t := range b.members[0].topics {
		for p := range b.topics[t].partitions {
			if !b.taken[t][p] {
				free = append(free, func(member int) { b.give(member, t, p) })
			}
		}
	}
	b.fill(free[:len(free)-extra], quota)
	b.fill(free[len(free)-extra:], quota+1)
}

// fill hands out partitions round-robin to the members whose load is below limit. They must have room for all of them.
func (b *balancer) fill(free []func(member int), limit int) {
	for m := 0; len(free) > 0; m = (m + 1) % len(b.members) {
		if b.load[m] < limit {
			free[0](m)
			free = free[1:]
		}
	}
}

// least returns the topic's least loaded subscriber.
func (b *balancer) least(topic int) int {
	best := -1
	for _, m := range b.readers[topic] {
		if best < 0 || b.load[m] < b.load[best] {
			best = m
		}
	}
	return best
}

// assignBalanced handles groups whose members have different subscriptions. It starts from the previous assignment
// and gives each unassigned partition to the least loaded subscriber. It then moves partitions between members until
// no move improves the balance.
func (b *balancer) assignBalanced() {
	for m := range b.members {
		b.keep(m, math.MaxInt)
	}
	// Start with the topics that have the fewest subscribers.
	for _, t := range sortedIndexes(len(b.topics), func(x, y int) int { return cmp.Compare(len(b.readers[x]), len(b.readers[y])) }) {
		for p := range b.topics[t].partitions {
			if m := b.least(t); m >= 0 && !b.taken[t][p] {
				b.give(m, t, p)
			}
		}
	}
	for b.improve() {
	}
}

// improve moves partitions to subscribers that have at least two partitions fewer than the current owner, and reports
// whether it moved any. Each move reduces the sum of the squared loads, so repeated calls converge.
func (b *balancer) improve() (moved bool) {
	for _, m := range sortedIndexes(len(b.load), func(x, y int) int { return cmp.Compare(b.load[y], b.load[x]) }) {
		for t := range b.topics {
			for len(b.given[m][t]) > 0 {
				to := b.least(t)
				if b.load[to] > b.load[m]-2 {
					break
				}
				last := len(b.given[m][t]) - 1
				b.give(to, t, b.given[m][t][last])
				b.given[m][t] = b.given[m][t][:last]
				b.load[m]--
				moved = true
			}
		}
	}
	return moved
}
