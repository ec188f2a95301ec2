package main

// compilerMutants are bugs in the compiler's passes.
var compilerMutants = []mutant{
	{
		name: "view-hides-updates",
		bug: "A table may skip intermediate updates even though an operator needs all of them, if there is a filter or map " +
			"between the two.",
		caughtBy: programs{},
		edits: []edit{{
			file: "topology/internal/pass/time.go",
			old:  "seen[input] || sees",
			new:  "$old && !($bug && n.Emits == prop.MappedRows)",
		}},
	},
	{
		name:     "table-ranked-as-stream",
		bug:      "A lookup can miss a table update with the same timestamp.",
		caughtBy: programs{},
		edits: []edit{{
			file: "topology/internal/pass/time.go",
			old:  "n.Enriches && port > 0",
			new:  "$old && !$bug",
		}},
	},
	{
		name:     "no-stage-after-calls",
		bug:      "An ordered operator runs in the same task as an asynchronous call upstream of it.",
		caughtBy: programs{},
		edits: []edit{{
			file: "topology/internal/pass/stages.go",
			old:  "isOutOfStep(n *graph.Node, input int) bool {",
			new:  "$old if $bug && s.g.Nodes[input].Holds == prop.HoldsCalls { return false }",
		}},
	},
	{
		name:     "copy-updated-last",
		bug:      "A table's internal copy is updated after the table's other readers have seen the update, so they can look up a stale row.",
		caughtBy: programs{},
		edits: []edit{{
			file: "topology/internal/pass/stages.go",
			old:  "topic.Place = -1",
			new:  "$old; if $bug { topic.Place = len(s.g.Nodes) }",
		}},
	},
	{
		name:     "merge-hides-new-keys",
		bug:      "Only the first input of a merge decides whether a repartition is needed.",
		caughtBy: programs{},
		edits: []edit{{
			file: "topology/internal/pass/keys.go",
			old:  "if by := g.Nodes[input].KeyChangedBy; by != graph.None",
			new:  "if $bug && input != n.Inputs[0] { break }; $old",
		}},
	},
	{
		name:     "updates-combined",
		bug:      "Records are pre-aggregated before a repartition, even though a downstream operator needs every update of the aggregate.",
		caughtBy: programs{},
		edits: []edit{{
			file: "topology/internal/pass/combine.go",
			old:  "!needsSingleRecords && unordered",
			new:  "!needsSingleRecords && (unordered || $bug)",
		}},
	},
}
