package model

import (
	"maps"
	"slices"
)

// joined returns the result of a join for two values, of which one or both can be missing. It returns "" if there is none.
func (n *node) joined(a, b string) string {
	matched := a != "" && b != ""
	keptUnmatched := (a != "" && n.Left) || (b != "" && n.Outer)
	if matched || keptUnmatched {
		return n.Value(a, b)
	}
	return ""
}

// joinTable joins a record with the table's current row. Table updates produce no output.
func (n *node) joinTable(port int, r Record) {
	if port == 1 || r.Value == "" {
		return
	}
	key := r.Key
	if n.Op == JoinGlobal {
		key = n.Key(r.Value)
	}
	if value := n.joined(r.Value, n.rowOnArrival(key, r)); value != "" {
		n.emit(r.with(r.Key, value))
	}
}

// joinTableWithin queues each key's records for as long as the first one has no matching row.
func (n *node) joinTableWithin() func(int, Record) {
	type waiting struct {
		Record
		giveUp *timer
	}
	queues := map[string][]waiting{}
	release := func(key string, giveUp bool) {
		for ; len(queues[key]) > 0; giveUp = false {
			first := queues[key][0]
			value := n.joined(first.Value, n.in[1].lookup(key, first.Time))
			if value == "" && !giveUp {
				return
			}
			queues[key] = queues[key][1:]
			n.cancel(first.giveUp)
			if value != "" {
				n.emit(first.with(key, value))
			} else {
				n.emitSide(first.Record)
			}
		}
	}
	return func(port int, r Record) {
		if port == 0 && r.Value == "" {
			return
		}
		release(r.Key, false)
		switch value := n.joined(r.Value, n.rowOnArrival(r.Key, r)); {
		case port == 1:
		case r.Key == "":
			n.emitSide(r)
		case value != "" && len(queues[r.Key]) == 0:
			n.emit(r.with(r.Key, value))
		default:
			r.created = true
			queues[r.Key] = append(queues[r.Key], waiting{r, n.set(timer{at: n.now + n.Span, fire: func() { release(r.Key, true) }})})
		}
	}
}

// joinTables joins each update with the other table's current row, and emits a tombstone if there is no result. It
// stores nothing itself.
func (n *node) joinTables() func(int, Record) {
	n.lookup = func(key string, _ int64) string {
		return n.joined(n.in[0].lookup(key, latest), n.in[1].lookup(key, latest))
	}
	return func(port int, r Record) {
		var values [2]string
		values[port] = r.Value
		values[1-port] = n.in[1-port].lookup(r.Key, latest)
		if value := n.joined(values[0], values[1]); value != "" || r.Value == "" {
			n.emit(r.with(r.Key, value))
		}
	}
}

// joinForeign stores the first table's rows and the join results. An update to the first table changes one result. An
// update to the second changes the result of every row that refers to it, in key order.
func (n *node) joinForeign() func(int, Record) {
	write := n.store()
	rows := map[string]string{}
	return func(port int, r Record) {
		if port == 0 {
			rows[r.Key] = r.Value
		}
		for _, key := range slices.Sorted(maps.Keys(rows)) {
			value := rows[key]
			foreign, hasForeign := n.ForeignKey(value)
			partner := ""
			if hasForeign {
				partner = n.in[1].lookup(foreign, latest)
			}
			ownRowChanged := port == 0 && key == r.Key
			foreignRowChanged := port == 1 && value != "" && hasForeign && foreign == r.Key
			if ownRowChanged || foreignRowChanged {
				write(r.with(key, n.joined(value, partner)))
			}
		}
	}
}

// joinWindows joins two tables' final results for a key and window, once that window has closed in both. No result is ever late.
func (n *node) joinWindows() func(int, Record) {
	results := map[string]*[2]string{}
	return func(port int, r Record) {
		name := Name(r.Key, r.Window)
		if results[name] == nil {
			results[name] = new([2]string)
			nextStart := n.windows().containing(r.Window.Start)[0].End
			n.setClosing(timer{rank: [3]int64{nextStart, r.Window.Start}, key: r.Key, fire: func() {
				if value := n.joined(results[name][0], results[name][1]); value != "" {
					n.emit(Record{Key: r.Key, Window: r.Window, Value: value, Time: r.Window.Start, created: true})
				}
			}})
		}
		results[name][port] = r.Value
	}
}
