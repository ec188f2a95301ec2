package model

import (
	"maps"
	"slices"
)

// This file defines the results of an app whose program changes. A step has the same index in all of its programs.

// Action is what a deploy does with a step's state.
type Action string

// The actions. For a To step, Rebuild means that the output is backfilled.
const (
	Keep    Action = ""
	Rebuild Action = "rebuild"
	// Start gives the step an empty store. If the step is derived from other tables, it is then filled from their rows.
	Start Action = "start"
	// Refill computes a derived table from its input tables' rows. Its outputs are corrected, and never emptied.
	Refill Action = "refill"
)

// Deploy replaces the program From, once all records up to time At have been processed.
type Deploy struct {
	From    Program
	At      int64
	Actions map[int]Action
	// CaughtUp lists the rebuilt steps that continue with the state that they had before the last deploy.
	CaughtUp []int
	// Seeded lists the kept Distinct steps and stream joins upstream of them. Only the rebuild sees these in their earlier state.
	Seeded []int
	// FeedWindows lists the steps of From that have windows or stream joins downstream that aren't rebuilt.
	FeedWindows []int
	// Replayed is the input from which steps are rebuilt.
	Replayed []Event
	// LoadedFirst lists the sources whose replayed records precede all others, so that lookups find the current rows.
	LoadedFirst []int
	// LoadedTables lists the kept tables that the rebuild sees with their current rows, instead of computing them.
	LoadedTables []int
	// Corrected lists the outputs that are corrected to match their table's rows.
	Corrected []int
	// Keyed lists the outputs for which a store keeps closed windows. Converged lists the outputs in which all windows must match.
	Keyed, Converged []int
	// Unexpired lists the steps that still store all of their windows.
	Unexpired []int
	// Lagging makes the model emit the largest set of results that the deploy allows. Normally, a rebuilt store emits
	// nothing for windows that the old program had closed. But a killed task can forget that it closed windows without
	// results, so the rebuilt store may emit any window after a key's last result.
	Lagging bool
}

// Outcome describes an app after its last record. The slices are indexed by step.
type Outcome struct {
	// Emitted holds each step's records in order. For a To step, it spans all programs.
	Emitted [][]Record
	// Causes holds the cause of each record that a To step has emitted.
	Causes [][]Cause
	// Stale holds alternative values that an output may have for a key, because a deploy doesn't correct expired windows.
	Stale []map[string][]string
	// Waits is set if a timer is pending, and HasRows if the step has stored a row.
	Waits, HasRows []bool
	// EventTimes has the time up to which each step's input is complete.
	EventTimes []int64
	// Lacks has the failed records that each step's state is missing. Failures counts all failures, including those in rebuilds.
	Lacks    [][]Failure
	Failures int
}

// RunDeploys runs the input through a series of deploys. last is the final program.
func RunDeploys(deploys []Deploy, last Program, input []Event) Outcome {
	var programs []Program
	for _, d := range deploys {
		programs = append(programs, d.From)
	}
	programs = append(programs, last)
	m := newMachine(programs[0])
	turns := Turns(last, input)
	for i, d := range deploys {
		before := 0
		for before < len(turns) && turns[before].At <= d.At {
			before++
		}
		m.run(turns[:before])
		turns = turns[before:]
		m.deploy(d, programs[i+1])
	}
	m.run(turns)
	o := Outcome{Failures: m.failures}
	for _, n := range m.nodes {
		o.Emitted = append(o.Emitted, n.emitted)
		o.EventTimes = append(o.EventTimes, n.eventTime(m.now))
		o.Lacks = append(o.Lacks, n.lacks)
		o.Causes = append(o.Causes, n.causes)
		o.Stale = append(o.Stale, n.stale)
		o.Waits = append(o.Waits, slices.ContainsFunc(m.timers, func(t *timer) bool { return t.step == n.id }))
		o.HasRows = append(o.HasRows, len(latestRows(slices.Collect(maps.Values(n.rows)))) > 0)
	}
	return o
}

// deploy runs the next program over the replayed input, and takes the rebuilt nodes and their timers from that run.
func (m *machine) deploy(d Deploy, next Program) {
	m.cause = Cause{At: d.At}
	complete := slices.Clone(next)
	for id := range complete {
		if !slices.Contains(d.CaughtUp, id) && !slices.Contains(d.Seeded, id) {
			complete[id].CompleteFrom = 0
		}
	}
	for _, id := range d.LoadedFirst {
		complete[id].LoadFirst = true
	}
	scratch := newMachine(complete)
	for _, id := range d.LoadedTables {
		table := scratch.nodes[id]
		table.receive = func(int, Record) {}
		table.rows = maps.Clone(m.nodes[id].rows)
		for _, row := range m.nodes[id].tableRows() {
			table.emit(row)
		}
	}
	scratch.replay(complete, Turns(complete, d.Replayed), m.retired, d.CaughtUp, d.Seeded)
	m.retired = m.retire()
	scratch.fireBefore(m.now)
	m.failures += scratch.failures

	owed := make([][]Record, len(next))
	for id, was := range m.nodes {
		if d.Actions[id] == Rebuild && d.From[id].Op != Absent {
			owed[id] = was.owedBy(scratch.nodes[id])
			scratch.nodes[id].closedEarlier = was.lastClosed()
			if d.Lagging {
				owed[id] = append(owed[id], was.afterLastResults(scratch.nodes[id], owed[id])...)
			}
		}
	}
	m.timers = slices.DeleteFunc(m.timers, func(t *timer) bool { return d.Actions[t.step] != Keep || next[t.step].Op == Absent })
	m.timers = append(m.timers, slices.DeleteFunc(scratch.timers, func(t *timer) bool { return d.Actions[t.step] != Rebuild })...)
	for _, n := range m.nodes {
		n.markClosed()
	}
	changedJoins := m.changeJoins(d, next, scratch)
	for id := range m.nodes {
		switch {
		case d.Actions[id] == Rebuild:
			m.nodes[id] = scratch.nodes[id]
		case d.Actions[id] == Start, d.Actions[id] == Refill:
			m.nodes[id] = nil
		}
	}
	m.connect(next)
	for _, n := range changedJoins {
		n.awaitPartners()
	}
	for _, t := range m.timers {
		if t.isClosing && changedJoins != nil { // the results of those joins have another lag now
			t.at = m.nodes[t.step].closing(t.rank[0])
		}
	}

	for id, n := range m.nodes {
		isEmpty := d.Actions[id] == Start || d.Actions[id] == Refill
		if isEmpty && (n.Op == Regroup || n.Op == JoinForeign) {
			n.fill()
		}
		m.skips = func(to *node) bool { // rebuilt stores already have these results
			isNewOutput := to.Op == To && d.From[to.id].Op == Absent
			isReplaced := d.Actions[to.id] != Keep && to.Op != Async && to.Op != Delay
			return isReplaced || (n.Op == JoinStreams && isNewOutput && !d.Lagging)
		}
		for _, r := range owed[id] {
			n.emit(r)
		}
		m.skips = nil
	}
	for _, id := range d.Corrected {
		m.nodes[id].correct(d)
	}
	var withNewTTL []*node
	for id, n := range m.nodes {
		if d.Actions[id] == Keep && n.scheduleExpiry != nil && n.TTL != d.From[id].TTL {
			withNewTTL = append(withNewTTL, n)
		}
	}
	applyTTLs(withNewTTL)
}

// changeJoins prepares the stream joins for the next program, and returns the kept ones that get other terms.
func (m *machine) changeJoins(d Deploy, next Program, scratch *machine) (changedJoins []*node) {
	for id, n := range m.nodes {
		if d.Actions[id] == Rebuild && n.Op == JoinStreams {
			n.endLag(next[id], &scratch.nodes[id].join, slices.Contains(d.FeedWindows, id))
		}
		if d.Actions[id] == Keep && n.HasOtherTerms(next[id]) {
			n.endLag(next[id], &n.join, slices.Contains(d.FeedWindows, id))
			n.endTerms(next[id])
			changedJoins = append(changedJoins, n)
		}
	}
	return changedJoins
}

// owedBy returns the results that must be emitted when rebuilt replaces n. The rebuild has computed them silently,
// and n had not emitted them yet.
func (n *node) owedBy(rebuilt *node) (owed []Record) {
	for _, p := range rebuilt.pairs {
		awaitsPartner := func(t *timer) bool {
			time, port := t.rank[1], t.rank[2]
			return t.step == n.id && t.key == p.Key && time == p.times[port]
		}
		if slices.ContainsFunc(n.timers, awaitsPartner) {
			owed = append(owed, p.Record)
		}
	}
	if w := n.Windows; w.OnClose && w.Kind == Hopping && w != rebuilt.Windows {
		owed = slices.DeleteFunc(slices.Clone(rebuilt.emitted[rebuilt.published:]), func(r Record) bool { return r.Window.End <= n.lastClosed() })
	}
	return owed
}

// lastClosed returns the end of the last hopping window that the step has closed in any program, or 0.
func (n *node) lastClosed() int64 {
	w := n.Windows
	if w.Kind != Hopping {
		return 0
	}
	time := n.eventTime(n.now) - n.Grace
	if time < w.Size {
		return n.closedEarlier
	}
	return max(n.closedEarlier, time-(time-w.Size)%w.Advance)
}

// afterLastResults returns a rebuilt node's final results that are later than all that n has emitted for their keys.
func (n *node) afterLastResults(rebuilt *node, owed []Record) []Record {
	finals := func(of *node) []Record {
		return slices.DeleteFunc(slices.Clone(of.emitted), func(r Record) bool {
			r.created = true
			isUnmatched := of.Op == JoinStreams && !slices.ContainsFunc(of.pairs, func(p pair) bool { return p.Record == r })
			return !isUnmatched && !of.windows().OnClose
		})
	}
	emitted := finals(n)
	return slices.DeleteFunc(finals(rebuilt), func(r Record) bool {
		covers := func(last Record) bool {
			return last.Key == r.Key && max(last.Window.End, last.Time) >= max(r.Window.End, r.Time)
		}
		return slices.ContainsFunc(emitted, covers) || slices.Contains(owed, r)
	})
}

// fill backfills a node from its input tables, without emitting anything downstream.
func (n *node) fill() {
	if n.windowsOfKeys().OnClose { // final window results are a stream, so there are no rows to copy
		return
	}
	n.skips = func(*node) bool { return true }
	for _, r := range n.in[0].tableRows() {
		n.receive(0, r)
	}
}

// correct makes a To step write the updates that bring its output in line with its table. It skips incomplete windows.
func (n *node) correct(d Deploy) {
	had := latestRows(n.emitted)
	rows := n.in[0].tableRows()
	all := maps.Clone(had)
	maps.Copy(all, rows)
	table := n
	for table.Op != Aggregate && len(table.in) > 0 {
		table = table.in[0]
	}
	hasWindows := n.windowsOfKeys().Kind != ""
	for name, r := range all {
		if had[name].Value == rows[name].Value || (hasWindows && r.Window.Start < table.CompleteFrom) {
			continue
		}
		n.emit(r.with(r.Key, rows[name].Value))
		windows := windowed{node: table, Windows: table.Windows}
		isKept := slices.Contains(d.Converged, n.id) || (slices.Contains(d.Unexpired, table.id) && !slices.Contains(d.Keyed, n.id))
		isClosed := table.Windows.OnClose || windows.closes(r.Window) <= n.now
		if hasWindows && !isKept && isClosed {
			n.stale[name] = append(n.stale[name], had[name].Value)
		}
	}
}

// tableRows returns a table's rows by their [Name].
func (n *node) tableRows() map[string]Record {
	var rows []Record
	switch n.Op {
	case Updates:
		return n.in[0].tableRows()
	case FilterTable, MapTable, MapRows:
		for name, r := range n.in[0].tableRows() {
			rows = append(rows, r.with(r.Key, n.computedRow(name, r.Value)))
		}
	case JoinTables:
		for _, in := range n.in {
			for key, r := range in.tableRows() {
				rows = append(rows, r.with(key, n.lookup(key, latest)))
			}
		}
	default:
		rows = n.emitted
	}
	return latestRows(rows)
}

func latestRows(updates []Record) map[string]Record {
	rows := map[string]Record{}
	for _, r := range updates {
		rows[Name(r.Key, r.Window)] = r
	}
	maps.DeleteFunc(rows, func(_ string, r Record) bool { return r.Value == "" })
	return rows
}
