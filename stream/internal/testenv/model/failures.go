package model

import "slices"

// Failure is a record that a step's function has rejected. A function can run once for each of a record's windows, so the
// same record is another failure with other windows.
type Failure struct {
	Step    int
	Windows Windows
	Time    int64
}

// rejects reports whether the node's function fails on a record. If so, the node and all that depend on it will lack the record.
func (n *node) rejects(r Record) bool {
	if !n.FailsOn(r.Value) {
		return false
	}
	n.failures++
	affected := []*node{n}
	for _, later := range n.nodes[n.id:] {
		if slices.ContainsFunc(later.in, func(in *node) bool { return slices.Contains(affected, in) }) {
			affected = append(affected, later)
		}
	}
	for _, one := range affected {
		one.lacks = append(one.lacks, Failure{n.id, n.Windows, r.Time})
	}
	return true
}

// Overwrites reports whether a later outcome changes or removes one of a table's rows.
func (o Outcome) Overwrites(later Outcome, step int) bool {
	rows := latestRows(later.Emitted[step])
	for name, was := range latestRows(o.Emitted[step]) {
		if rows[name].Value != was.Value {
			return true
		}
	}
	return false
}
