package balance

import (
	"cmp"
	"slices"
)

// Rules 3 and 4 are met by handing replicas, or leaderships, from a broker to one that has at least two fewer.
//
// A direct step isn't always possible. Suppose that broker 1 leads three partitions, broker 2 leads two, and broker 3
// leads one, but broker 3 has no replica of the partitions that broker 1 leads. Broker 1 then hands a leadership to
// broker 2, which hands another one to broker 3. Only the two ends of such a chain change their counts.
//
// Each chain brings two counts closer together and harms no earlier rule, so the search ends.

// step hands a partition's replica, or its leadership, from one broker to another.
type step struct {
	partition *partition
	from, to  *broker
}

// role is the kind of load being balanced: replicas or preferred leaders.
type role interface {
	count(*share) int
	allows(step) bool
	// cost is the work that a step adds to the plan.
	cost(step) int
}

type replicaRole struct {
	mayCopy bool // if false, steps may only change the destination of an already planned copy
}

func (replicaRole) count(s *share) int { return len(s.partitions) }

func (replicaRole) cost(s step) int { return s.partition.copiesTo(s.to) - s.partition.copiesTo(s.from) }

func (r replicaRole) allows(s step) bool {
	p := s.partition
	affordable := r.mayCopy || r.cost(s) <= 0
	if !affordable || !p.fitsOn(s.to) {
		return false
	}
	return s.from.Rack == s.to.Rack || p.inRackOf(s.from) > p.inRackOf(s.to)
}

type leaderRole struct {
	anyPartition bool // steps may change partitions that the plan would otherwise leave alone
}

func (leaderRole) count(s *share) int { return s.leaders }

func (leaderRole) cost(s step) int {
	if s.partition.changed() {
		return 0
	}
	return 1
}

func (r leaderRole) allows(s step) bool {
	p := s.partition
	if p.replicas[0] != s.from || p.Pinned || !p.isOn(s.to) {
		return false
	}
	return r.anyPartition || p.changed()
}

// keepsTopicEven reports whether a step leaves its topic at least as evenly spread as before.
func keepsTopicEven(r role, s step) bool {
	topic := s.partition.topic
	return r.count(topic.of(s.from)) > r.count(topic.of(s.to))
}

// levelCounts moves replicas and leaders until the layout is as even as possible under rules 2 to 4 of the package
// comment.
func (l *layout) levelCounts() {
	for changed := true; changed; {
		changed = l.spreadRacks() || l.level(replicaRole{mayCopy: true})
	}
	l.level(leaderRole{anyPartition: true})
}

// refine evens out a plan whose destinations were chosen greedily, one replica at a time. It only adjusts existing
// moves, so the plan won't copy more replicas or touch more partitions.
func (l *layout) refine() {
	l.level(replicaRole{})
	l.level(leaderRole{})
}

// level evens out a role within each topic, and then in total. It reports whether it changed anything.
func (l *layout) level(r role) bool {
	changed := false
	for _, topic := range l.topics {
		if (leveler{l, r, topic, r.allows}).run() {
			changed = true
		}
	}
	allows := func(s step) bool { return keepsTopicEven(r, s) && r.allows(s) }
	return leveler{l, r, l.total, allows}.run() || changed
}

// leveler evens out one role in one tally.
type leveler struct {
	layout *layout
	role   role
	tally  tally
	allows func(step) bool
}

func (v leveler) count(b *broker) int { return v.role.count(v.tally.of(b)) }

// compare is negative if a has less load than b.
func (v leveler) compare(a, b *broker) int {
	totalA, totalB := v.layout.total.of(a), v.layout.total.of(b)
	return cmp.Or(
		cmp.Compare(v.count(a), v.count(b)),
		cmp.Compare(v.role.count(totalA), v.role.count(totalB)),
		cmp.Compare(totalA.bytes, totalB.bytes),
		cmp.Compare(a.index, b.index),
	)
}

// run shifts load between brokers until no improvement is possible, and reports whether it changed anything.
func (v leveler) run() bool {
	changed := false
	for v.pass() {
		changed = true
	}
	return changed
}

// pass repeatedly shifts load away from the busiest broker. If chainFrom finds no way to do so, that broker is
// skipped for the rest of the pass. pass reports whether it changed anything.
func (v leveler) pass() bool {
	changed := false
	for donors := slices.Clone(v.layout.up); len(donors) > 0; {
		donor := slices.MaxFunc(donors, v.compare)
		chain := v.chainFrom(donor)
		if chain == nil {
			donors = slices.DeleteFunc(donors, func(b *broker) bool { return b == donor })
		}
		for _, s := range chain {
			v.layout.move(s)
			changed = true
		}
	}
	return changed
}

// chainFrom returns a shortest chain of steps from donor to a broker whose count is lower by at least two, or nil.
//
// The steps are checked one by one, yet they can't conflict. If two steps took the same partition into the same rack,
// or out of it, a single step could replace both, and the chain wouldn't be the shortest.
func (v leveler) chainFrom(donor *broker) []step {
	needy := func(b *broker) bool { return v.count(b) <= v.count(donor)-2 }
	if !slices.ContainsFunc(v.layout.up, needy) {
		return nil
	}
	receivers := slices.SortedFunc(slices.Values(v.layout.up), v.compare)
	chains := map[*broker][]step{donor: nil}
	for queue := []*broker{donor}; len(queue) > 0; queue = queue[1:] {
		from := queue[0]
		for _, to := range receivers {
			if _, reached := chains[to]; reached {
				continue
			}
			s, ok := v.bestStep(from, to)
			if !ok {
				continue
			}
			chains[to] = append(slices.Clone(chains[from]), s)
			if needy(to) {
				return chains[to]
			}
			queue = append(queue, to)
		}
	}
	return nil
}

// maxCandidates bounds how many possible steps bestStep compares, so that large clusters are planned quickly.
const maxCandidates = 100

// bestStep returns the cheapest step between two brokers. Among equally cheap steps, it picks the partition whose
// size also evens out the bytes. For example, if one broker has 4 more replicas and 8 GB more than the other, moving
// two 2 GB partitions closes both gaps, so 2 GB is ideal.
func (v leveler) bestStep(from, to *broker) (best step, ok bool) {
	ideal := (v.tally.of(from).bytes - v.tally.of(to).bytes) / int64(max(1, v.count(from)-v.count(to)))
	misfit := func(s step) int64 { return abs(s.partition.Bytes - ideal) }
	candidates := 0
	for _, p := range slices.Backward(v.tally.of(from).partitions) { // start with the planned copies, which are free to redirect
		s := step{p, from, to}
		if !v.allows(s) {
			continue
		}
		if candidates == 0 || cmp.Or(cmp.Compare(v.role.cost(s), v.role.cost(best)), cmp.Compare(misfit(s), misfit(best))) < 0 {
			best = s
		}
		candidates++
		if candidates == maxCandidates {
			break
		}
	}
	return best, candidates > 0
}

func abs(n int64) int64 { return max(n, -n) }
