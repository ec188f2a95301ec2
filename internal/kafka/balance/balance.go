// Package balance plans which replicas to move after brokers were added, or before one is removed.
// AlterPartitionReassignments carries out the moves.
package balance

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
)

// ErrPlan means that no plan is possible. The message has the reason.
var ErrPlan = errors.New("no plan")

// Broker is a broker that can have replicas.
type Broker struct {
	ID       int32
	Rack     string
	Cordoned bool // it keeps its replicas and gets no others
}

// Partition is a partition with its current replicas, in order of preference.
type Partition struct {
	Topic     string
	Partition int32
	Replicas  []int32
}

// Move changes the replicas of a partition, or their order.
type Move struct {
	Topic     string  `json:"topic"`
	Partition int32   `json:"partition"`
	From      []int32 `json:"from"`
	To        []int32 `json:"to"`
}

// Copies returns the number of replicas that must be copied.
func (m *Move) Copies() int {
	n := 0
	for _, id := range m.To {
		if !slices.Contains(m.From, id) {
			n++
		}
	}
	return n
}

// Plan returns moves that balance the brokers: the numbers of their replicas differ by at most one,
// and so do the numbers of their preferred replicas. An exception is made for racks: no partition
// gets into fewer racks than before.
//
// Replicas on brokers that are not in the list move to others. Cordoned brokers get no replicas.
// Plan copies as few replicas as possible. The same input gives the same plan, sorted by topic and
// partition.
func Plan(brokers []Broker, partitions []Partition) ([]Move, error) {
	p := newPlanner(brokers, partitions)
	if err := p.drain(); err != nil {
		return nil, err
	}
	p.level()
	p.lead()
	return p.moves(), nil
}

// Drain returns only the moves that remove all replicas from brokers that are not in the list.
func Drain(brokers []Broker, partitions []Partition) ([]Move, error) {
	p := newPlanner(brokers, partitions)
	if err := p.drain(); err != nil {
		return nil, err
	}
	return p.moves(), nil
}

func (p *planner) moves() []Move {
	var moves []Move
	for n := range p.partitions {
		was, now := p.was[n], p.partitions[n].Replicas
		if !slices.Equal(was, now) {
			moves = append(moves, Move{Topic: p.partitions[n].Topic, Partition: p.partitions[n].Partition, From: was, To: now})
		}
	}
	return moves
}

// planner refers to brokers and partitions by their indexes in its lists.
type planner struct {
	brokers    []Broker
	place      map[int32]int // index of a broker, by id
	partitions []Partition
	was        [][]int32
	topic      []int     // number of the topic of each partition
	load       []int     // number of replicas of each broker
	held       [][][]int // partitions of each broker, by topic
}

func newPlanner(brokers []Broker, partitions []Partition) *planner {
	p := &planner{brokers: slices.Clone(brokers), place: map[int32]int{}, partitions: slices.Clone(partitions)}
	slices.SortFunc(p.brokers, func(a, b Broker) int { return cmp.Compare(a.ID, b.ID) })
	slices.SortFunc(p.partitions, func(a, b Partition) int {
		return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition))
	})
	topics := 0
	for n := range p.partitions {
		if n > 0 && p.partitions[n].Topic != p.partitions[n-1].Topic {
			topics++
		}
		p.topic = append(p.topic, topics)
	}
	p.load, p.held = make([]int, len(p.brokers)), make([][][]int, len(p.brokers))
	for n, b := range p.brokers {
		p.place[b.ID], p.held[n] = n, make([][]int, topics+1)
	}
	for n := range p.partitions {
		x := &p.partitions[n]
		p.was = append(p.was, x.Replicas)
		x.Replicas = slices.Clone(x.Replicas)
		for _, id := range x.Replicas {
			if b, ok := p.place[id]; ok {
				p.take(b, n)
			}
		}
	}
	return p
}

// take adds a replica of a partition to a broker.
func (p *planner) take(broker, partition int) {
	p.load[broker]++
	p.held[broker][p.topic[partition]] = append(p.held[broker][p.topic[partition]], partition)
}

// leave removes a replica of a partition from a broker.
func (p *planner) leave(broker, partition int) {
	p.load[broker]--
	held := &p.held[broker][p.topic[partition]]
	n := slices.Index(*held, partition)
	*held = slices.Delete(*held, n, n+1)
}

// drain moves the replicas of brokers that are not in the list.
func (p *planner) drain() error {
	for n := range p.partitions {
		x := &p.partitions[n]
		for r, id := range x.Replicas {
			if _, stays := p.place[id]; stays {
				continue
			}
			to := p.best(n, r)
			if to < 0 {
				return fmt.Errorf("%w: partition %s-%d needs %d brokers, but only %d can have its replicas: add a broker or reduce the replication factor",
					ErrPlan, x.Topic, x.Partition, len(x.Replicas), p.places(x))
			}
			x.Replicas[r] = p.brokers[to].ID
			p.take(to, n)
		}
	}
	return nil
}

// places returns the number of brokers that can have replicas of a partition.
func (p *planner) places(x *Partition) int {
	count := 0
	for b := range p.brokers {
		if !p.brokers[b].Cordoned || slices.Contains(x.Replicas, p.brokers[b].ID) {
			count++
		}
	}
	return count
}

// best returns the broker that can best replace one replica of a partition, or -1 if there is none.
// It prefers the rack with the fewest replicas of the partition, then the broker with the fewest
// replicas, and then the one with the fewest replicas of the topic.
func (p *planner) best(partition, replaced int) int {
	x, topic := &p.partitions[partition], p.topic[partition]
	racks := map[string]int{}
	for r, id := range x.Replicas {
		if b, ok := p.place[id]; ok && r != replaced {
			racks[p.brokers[b].Rack]++
		}
	}
	best := -1
	for b := range p.brokers {
		if p.brokers[b].Cordoned || slices.Contains(x.Replicas, p.brokers[b].ID) {
			continue
		}
		if best < 0 || cmp.Or(
			cmp.Compare(racks[p.brokers[b].Rack], racks[p.brokers[best].Rack]),
			cmp.Compare(p.load[b], p.load[best]),
			cmp.Compare(len(p.held[b][topic]), len(p.held[best][topic]))) < 0 {
			best = b
		}
	}
	return best
}

// level moves replicas from brokers with many to brokers with few.
func (p *planner) level() {
	order := make([]int, len(p.brokers))
	for n := range order {
		order[n] = n
	}
	for p.levelOnce(order) {
	}
}

// levelOnce makes the best move and reports whether there was one. It tries the brokers with the
// most and the fewest replicas first. order contains all brokers, and levelOnce sorts it.
func (p *planner) levelOnce(order []int) bool {
	slices.SortFunc(order, func(a, b int) int { return cmp.Or(cmp.Compare(p.load[b], p.load[a]), cmp.Compare(a, b)) })
	for _, from := range order {
		for i := len(order) - 1; i >= 0 && p.load[from]-p.load[order[i]] > 1; i-- {
			to := order[i]
			if p.brokers[to].Cordoned {
				continue
			}
			if n := p.candidate(from, to); n >= 0 {
				x := &p.partitions[n]
				x.Replicas[slices.Index(x.Replicas, p.brokers[from].ID)] = p.brokers[to].ID
				p.leave(from, n)
				p.take(to, n)
				return true
			}
		}
	}
	return false
}

// candidate returns a partition that can move between two brokers, or -1. It prefers the topic for
// which the numbers of replicas on these brokers differ most.
func (p *planner) candidate(from, to int) int {
	best, most := -1, 0
	for topic, held := range p.held[from] {
		if more := len(held) - len(p.held[to][topic]); best < 0 || more > most {
			if n := p.movable(held, from, to); n >= 0 {
				best, most = n, more
			}
		}
	}
	return best
}

// movable returns the first of the partitions in held that can move between two brokers, or -1.
func (p *planner) movable(held []int, from, to int) int {
	for _, n := range held {
		x := &p.partitions[n]
		if !slices.Contains(x.Replicas, p.brokers[to].ID) && p.keepsRacks(x, from, to) {
			return n
		}
	}
	return -1
}

// keepsRacks reports whether a partition stays in as many racks after a move.
func (p *planner) keepsRacks(x *Partition, from, to int) bool {
	if p.brokers[from].Rack == p.brokers[to].Rack {
		return true
	}
	leaves, has := 0, false
	for _, id := range x.Replicas {
		switch p.brokers[p.place[id]].Rack {
		case p.brokers[from].Rack:
			leaves++
		case p.brokers[to].Rack:
			has = true
		}
	}
	return leaves > 1 || !has
}

// lead changes the order of replicas, so that all brokers are preferred leaders equally often.
func (p *planner) lead() {
	first := make([]int, len(p.brokers))
	for n := range p.partitions {
		first[p.place[p.partitions[n].Replicas[0]]]++
	}
	for changed := true; changed; {
		changed = false
		for n := range p.partitions {
			replicas := p.partitions[n].Replicas
			least := 0
			for r := range replicas {
				if first[p.place[replicas[r]]] < first[p.place[replicas[least]]] {
					least = r
				}
			}
			if from, to := p.place[replicas[0]], p.place[replicas[least]]; first[from]-first[to] > 1 {
				replicas[0], replicas[least] = replicas[least], replicas[0]
				first[from]--
				first[to]++
				changed = true
			}
		}
	}
}
