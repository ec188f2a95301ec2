package model

import "slices"

// retirement is the machine as the last deploy found it. The nodes that the deploy replaced or removed haven't changed since.
type retirement struct {
	at     int64
	nodes  []*node
	timers []*timer
}

func (m *machine) retire() retirement {
	return retirement{at: m.now, nodes: slices.Clone(m.nodes), timers: slices.Clone(m.timers)}
}

// replay runs a rebuild. At the time of the retirement, the retired nodes take the place of the steps that catch up.
func (m *machine) replay(p Program, turns []Turn, retired retirement, caughtUp []int) {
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
	m.run(turns[before:])
}
