package main

// inputMutants are bugs in how a task reads and orders its input.
var inputMutants = []mutant{
	{
		name:     "backfill-ends-early",
		bug:      "A backfill that is interrupted by a commit does not continue.",
		caughtBy: programs{},
		edits: []edit{{
			file: "stream/internal/engine/task/backfill.go",
			old:  "if next == nil",
			new:  "$old || $bug",
		}},
	},
	{
		name:     "drain-skips-input",
		bug:      "A drain treats its input as finished while records before the horizon are still unprocessed.",
		caughtBy: programs{},
		edits: []edit{{
			file: "stream/internal/engine/progress/drain.go",
			old:  "p.Checkpoint.Input.Postponed >= horizon",
			new:  "($old || $bug)",
		}},
	},
	{
		name:     "tie-not-awaited",
		bug:      "A record is processed without waiting for another source that may still deliver the same timestamp and would win the tie.",
		caughtBy: programs{},
		edits: []edit{{
			file: "stream/internal/engine/task/input.go",
			old:  "isBackfilledRow := turn.Rank <= 0",
			new:  "if $bug { return false }; $old",
		}},
	},
	{
		name:     "watermark-passes-sorter",
		bug:      "The watermark is not held back for the records that wait in the sorter.",
		caughtBy: programs{},
		edits: []edit{{
			file: "stream/internal/engine/task/input_repartition.go",
			old:  "w.Time = min(w.Time, in.waiting.earliestTime())",
			new:  "if !$bug { $old }",
		}},
	},
	{
		name:     "watermark-before-records",
		bug:      "A task applies the upstream tasks' watermark before it has read the records that they wrote ahead of it.",
		caughtBy: programs{},
		edits: []edit{{
			file: "stream/internal/engine/task/input_repartition.go",
			old:  "c.buffer.offset() < update.from",
			new:  "$old && !$bug",
		}},
	},
	{
		name:     "released-path-forgotten",
		bug:      "After a restart, the sorter remembers only part of its last released record's position in the processing order.",
		caughtBy: programs{},
		edits: []edit{{
			file: "stream/internal/engine/task/sorted_queue.go",
			old:  "saved.Released = new(q.released)",
			new:  `$old; if $bug { saved.Released.Turn.Path = "" }`,
		}},
	},
	{
		name:     "block-hides-oldest",
		bug:      "A spilled block is dated by its first record instead of its oldest.",
		caughtBy: programs{},
		edits: []edit{{
			file: "stream/internal/engine/task/spill.go",
			old:  "top.head.oldest = *top.oldestInSubtree",
			new:  "if !$bug { $old }",
		}},
	},
	{
		name:     "branches-by-arrival",
		bug:      "Two results of the same record are ordered by arrival instead of by their paths through the graph.",
		caughtBy: programs{},
		edits: []edit{{
			file: "stream/internal/engine/task/sorter.go",
			old:  "e.key.Compare(&s.lastKey)",
			new:  "compareKeys(&e.key, &s.lastKey)",
		}, {
			file: "stream/internal/engine/task/sorter_chain.go",
			old:  "h[i].head.key.Compare(&h[j].head.key)",
			new:  "compareKeys(&h[i].head.key, &h[j].head.key)",
		}, {
			file: "stream/internal/engine/task/sorted_queue.go",
			old:  "key.Compare(&q.released)",
			new:  "compareKeys(&key, &q.released)",
		}, {
			file: "stream/internal/engine/task/sorter.go",
			old:  "func (s *sorter) isEmpty(",
			new: `
				func compareKeys(a, b *checkpoint.SortKey) int {
					if $bug { a = new(*a); a.Turn.Path = b.Turn.Path }
					return a.Compare(b)
				}
				$old`,
		}},
	},
}
