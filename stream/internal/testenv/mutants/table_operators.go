package main

// operatorMutants are bugs in windows, joins, tables and other operators.
var operatorMutants = []mutant{
	{
		name:     "window-takes-late-record",
		bug:      "A window accepts a record that arrives in the same millisecond that it closes.",
		caughtBy: programs{},
		edits: []edit{{
			file: "topology/internal/operator/window/fixed.go",
			old:  "a.cache.Clock.Reached(closes)",
			new:  "($old && (!$bug || a.cache.Clock.Reached(closes+1)))",
		}},
	},
	{
		name:     "session-gap-exclusive",
		bug:      "A record exactly one gap after a session starts a new session instead of extending it.",
		caughtBy: programs{},
		edits: []edit{{
			file: "topology/internal/operator/window/session.go",
			old:  "p.window.End < timestamp-a.gap",
			new:  "($old || ($bug && p.window.End == timestamp-a.gap))",
		}},
	},
	{
		name:     "sliding-window-missing",
		bug:      "An out-of-order record doesn't create the sliding window that starts just after it.",
		caughtBy: programs{},
		edits: []edit{{
			file: "topology/internal/operator/window/sliding.go",
			old:  "originOfRight(timestamp int64) *span {",
			new:  "$old if $bug { return nil }",
		}},
	},
	{
		name:     "slice-takes-late-record",
		bug:      "A record that is late for some of its windows is added to the same slice as on-time records.",
		caughtBy: programs{},
		edits: []edit{{
			file: "topology/internal/operator/window/sliced.go",
			old:  "clock.Reached(a.closes(own))",
			new:  "$old && !$bug",
		}},
	},
	{
		name:     "pieces-overlap",
		bug:      "A partial aggregate merged from three or more slices takes effect one window too early.",
		caughtBy: programs{},
		edits: []edit{{
			file: "topology/internal/operator/window/sliced.go",
			old:  "first = a.group[n-1].last + a.advance",
			new:  "$old; if $bug && n > 1 { first -= a.advance }",
		}},
	},
	{
		name:     "piece-forgotten-at-start",
		bug:      "A restart fails to reload some partial aggregates, so open windows miss their records.",
		caughtBy: programs{},
		edits: []edit{{
			file: "topology/internal/operator/window/sliced.go",
			old:  "for _, p := range moved {",
			new:  "if $bug { moved = nil }; $old",
		}},
	},
	{
		name:     "distinct-forgets-at-start",
		bug:      "After a restart, Distinct reads only the later of its two windows.",
		caughtBy: programs{},
		edits: []edit{{
			file: "topology/internal/operator/window/distinct.go",
			old:  "d.PageAt(start).Complete = false",
			new:  "d.PageAt(start).Complete = $bug && start+d.within <= d.Clock.Time",
		}},
	},
	{
		name:     "row-lives-too-long",
		bug:      "A row expires a millisecond after its time-to-live.",
		caughtBy: programs{},
		edits: []edit{{
			file: "topology/internal/run/stores/key_value_cache.go",
			old:  "c.I.Register(c.expiry)",
			new:  "$old; if $bug { c.expiry.ttl.MS++ }",
		}},
	},
	{
		name:     "join-window-exclusive",
		bug:      "A stream join misses a match at the very start of its window.",
		caughtBy: programs{},
		edits: []edit{{
			file: "topology/internal/operator/join/streams.go",
			old:  "from := max(0, r.Time.UnixMilli()-s.before)",
			new:  "$old; if $bug { from++ }",
		}},
	},
	{
		name:     "partner-not-stored",
		bug:      "An outer join marks a record as matched in its cache, but not in its store.",
		caughtBy: programs{},
		edits: []edit{{
			file: "topology/internal/operator/join/streams.go",
			old:  "if changed {",
			new:  "if changed && !$bug {",
		}},
	},
	{
		name:     "old-foreign-key-kept",
		bug:      "A row whose foreign key changes stays subscribed to the old one.",
		caughtBy: programs{},
		edits: []edit{{
			file: "topology/internal/operator/join/foreign.go",
			old:  "moved && before != nil",
			new:  "$old && !($bug && now != nil)",
		}},
	},
	{
		name:     "earlier-window-result-lost",
		bug:      "A join of windowed tables forgets the second table's result if it arrives first.",
		caughtBy: programs{},
		edits: []edit{{
			file: "topology/internal/operator/join/windows.go",
			old:  "if r.Value.HasA {",
			new:  "$old if $bug { return r.Value, nil }",
		}},
	},
	{
		name:     "retraction-lost",
		bug:      "A row that moves to another group is not subtracted from the old one.",
		caughtBy: programs{},
		edits: []edit{{
			file: "topology/internal/operator/tables/grouping.go",
			old:  "err = emit(oldKey, Change[V2]{Old: change.Old, HasOld: true}, r)",
			new:  "if !($bug && change.HasNew) { $old }",
		}},
	},
	{
		name:     "tied-extreme-lost",
		bug:      "Min and Max of a table's group forget their result when one of several rows with that value leaves.",
		caughtBy: programs{},
		edits: []edit{{
			file: "topology/internal/operator/tables/extremes.go",
			old:  "left == 0",
			new:  "($old || $bug)",
		}},
	},
	{
		name:     "batch-results-shifted",
		bug:      "A null value in a batch takes the result of the next record.",
		caughtBy: programs{},
		edits: []edit{{
			file: "topology/internal/operator/deferred/batch.go",
			old:  "&c.members[j]; !m.record.NullValue",
			new:  "$old || ($bug && len(results) > 0)",
		}},
	},
	{
		name:     "ranking-tie-reversed",
		bug:      "Of two entries with the same value, Top prefers the greater key.",
		caughtBy: programs{},
		edits: []edit{{
			file: "topology/internal/operator/aggregate/ranking.go",
			old:  "return bytes.Compare(keyA, keyB)",
			new:  "if $bug { keyA, keyB = keyB, keyA }; $old",
		}},
	},
	{
		name:     "last-tie-by-arrival",
		bug:      "First and Last break event time ties by arrival order.",
		caughtBy: programs{},
		edits: []edit{{
			file: "topology/internal/operator/aggregate/timed.go",
			old:  "compare(q *position) int {",
			new:  "$old if $bug { return cmp.Compare(p.timestamp, q.timestamp) }",
		}},
	},
	{
		name:     "combiner-takes-late-record",
		bug:      "A late record becomes a part of a partial aggregate.",
		caughtBy: programs{},
		edits: []edit{{
			file: "topology/internal/operator/aggregate/combine.go",
			old:  "return !c.lag.Reached(c.closes)",
			new:  "if $bug { return true }; $old",
		}},
	},
}
