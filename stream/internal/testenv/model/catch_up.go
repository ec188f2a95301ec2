package model

import (
	"maps"
	"slices"
)

// retirement is the machine as the last deploy found it. The nodes that the deploy replaced or removed haven't changed since.
type retirement struct {
	at     int64
	nodes  []*node
	timers []*timer
	// passed and join have a copy of each node's fields of those names.
	passed []map[string]int64
	join   []joinState
}

func (m *machine) retire() retirement {
	r := retirement{at: m.now, nodes: slices.Clone(m.nodes), timers: slices.Clone(m.timers)}
	for _, n := range m.nodes {
		r.passed = append(r.passed, maps.Clone(n.passed))
		r.join = append(r.join, n.join.clone())
	}
	return r
}

// replay runs a rebuild. At the time of the retirement, the retired nodes take the place of the steps that catch up.
func (m *machine) replay(p Program, turns []Turn, retired retirement, caughtUp, seeded []int) {
	if len(caughtUp) == 0 {
		m.run(turns)
		return
	}
	before := 0
	for before < len(turns) && turns[before].At <= retired.at {
		before++
	}
	m.run(turns[:before])
	m.fireBefore(retired.at)
	m.now = retired.at

	catchesUp := func(t *timer) bool { return slices.Contains(caughtUp, t.step) }
	m.timers = slices.DeleteFunc(m.timers, catchesUp)
	for _, t := range retired.timers {
		if catchesUp(t) {
			m.timers = append(m.timers, t)
		}
	}
	for _, id := range caughtUp {
		m.nodes[id] = retired.nodes[id]
		m.nodes[id].published = len(m.nodes[id].emitted)
	}
	m.connect(p)
	for _, id := range seeded {
		m.nodes[id].passed = retired.passed[id]
		m.nodes[id].join = retired.join[id]
		m.nodes[id].awaitPartners()
	}
	m.run(turns[before:])
}
