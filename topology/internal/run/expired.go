package run

import (
	"encoding/json"
	"maps"
	"slices"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/prop"
	"github.com/leatlog/leat/topology/internal/graph"
)

// Suppose that an order fails at 12:00 and is redriven at 15:00. It still reaches the database, but the window that
// should have counted it has closed. If the windowed operator simply dropped it, the redrive would erase the last
// evidence of the gap. So the operator writes a new dead letter, marked as expired. That letter concerns only this
// operator, can never be processed, and stays until someone discards it.
//
// Only the operator can make this decision, because the window may be in another task, and may close while the record
// is in flight. The stamp tells the operator that a record was redriven. Each dead letter also lists the watermarks
// at which it expires, so that the redrive command can warn in advance.

// expiredError explains why a redriven record arrived too late.
type expiredError string

func (e expiredError) Error() string { return string(e) }

// Expired returns an error that turns the current record back into a dead letter, regardless of the error policy.
// Pass it to [Inlet.Handle], but only if [Instance.KeepsExpired] is true.
func Expired(timestamp int64, why string) error {
	return expiredError("the record of " + plan.TimeText(timestamp) + " was redriven too late: " + why)
}

// KeepsExpired reports whether the current record must be written back to a dead-letter topic, instead of being
// dropped, if it is too late. That applies to redriven records.
func (i *Instance) KeepsExpired() bool { return i.Stamp.Redriven && len(i.deadLetters) > 0 }

// KeepsExpiredIn returns the dead-letter topic for redriven records that reach n too late. That is n's own topic or
// the nearest one upstream. The result has at most one element.
func KeepsExpiredIn(g *graph.Graph, n *graph.Node) []string {
	if len(expiring(g, n)) == 0 {
		return nil
	}
	for _, before := range g.Upstream(n) {
		if topics := before.DeadLetters(); len(topics) > 0 {
			return topics[:1]
		}
	}
	return nil
}

// expiring returns the nodes that determine when a record is too old for n: either n itself, or the tables that it
// looks up.
func expiring(g *graph.Graph, n *graph.Node) (found []*graph.Node) {
	if n.Expires != nil && n.Role != prop.Store {
		return []*graph.Node{n}
	}
	for next := slices.Clone(n.Tables); len(next) > 0 && n.Enriches; next = next[1:] {
		if table := g.Nodes[next[0]]; table.Expires != nil {
			found = append(found, table)
		} else if table.Store == nil {
			next = append(next, table.Tables...)
		}
	}
	return found
}

// keep writes an expired record back to a dead-letter topic, preferably the one it came from.
func (f *failure) keep() error {
	i := f.I
	g := f.I.Graph
	topics := append(KeepsExpiredIn(g, g.Nodes[f.node]), slices.Sorted(maps.Keys(i.deadLetters))...)
	if r := i.Redrive; r != nil && r.deadLetter != nil {
		topics = append(g.Nodes[r.operator].DeadLetters(), topics...)
	}
	first := slices.IndexFunc(topics, func(topic string) bool { _, writes := i.deadLetters[topic]; return writes })
	return f.putAside(i.deadLetters[topics[first]])
}

// addExpiry adds plan.HeaderExpired or plan.HeaderExpires to a dead letter.
func (f *failure) addExpiry(l *deadLetter) {
	if _, expired := f.err.(expiredError); expired {
		l.add(plan.HeaderExpired, "true")
		return
	}
	g := f.I.Graph
	timestamp := f.eventTime()
	expires := map[string]int64{}
	if timestamp < 0 || timestamp > maxTimestamp {
		return
	}
	type edge struct{ node, input int }
	for next, j := []edge{{f.node, 0}}, 0; j < len(next); j++ {
		n := g.Nodes[next[j].node]
		for _, by := range expiring(g, n) {
			lag := f.I.LagOf(by)
			expires[by.Name] = lag.When(by.Expires(timestamp, next[j].input))
		}
		if n.Expires != nil || n.Emits == prop.Rows || n.Holds == prop.HoldsRecords {
			continue // stop here, because this operator's results get new timestamps
		}
		for _, reader := range g.Receivers(n.ID) {
			if e := (edge{reader.ID, slices.Index(reader.Inputs, n.ID)}); !slices.Contains(next, e) {
				next = append(next, e)
			}
		}
	}
	if len(expires) > 0 {
		text, _ := json.Marshal(expires) // a map of strings to numbers always encodes
		l.add(plan.HeaderExpires, string(text))
	}
}

// eventTime returns the failed record's event time, or plan.NoTime. If the time is inside a value that can't be
// decoded, it uses the task's stream time instead.
func (f *failure) eventTime() int64 {
	i := f.I
	n := f.I.Graph.Nodes[f.node]
	switch {
	case f.encode != nil:
		return f.time
	case i.record == nil:
		return plan.NoTime
	case n.Role == prop.Source && i.code[n.Origin].Topic.EventTime != nil && i.Ctx.StreamTime() >= 0:
		return i.Ctx.StreamTime()
	}
	return i.record.Timestamp
}
