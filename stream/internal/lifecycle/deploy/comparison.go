package deploy

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"text/tabwriter"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/manifest"
)

// Comparison compares the plan of a program with the one that its app ran last.
type Comparison struct {
	App string `json:"app"`
	// Class is the most severe class of the differences.
	Class Class `json:"class"`
	// Decisions has an entry for each store of either program, sorted by name.
	Decisions []Decision `json:"decisions,omitempty"`
	// Outputs has an entry for each output that the deploy affects.
	Outputs []Decision `json:"outputs,omitempty"`
	// Differences are the result of [Compare]. There are none if the app has not run yet.
	Differences []Difference `json:"differences"`
	// Refusal is set if no program can continue from the app's current state in the cluster. It gives the reason and the
	// remedy.
	Refusal string `json:"refusal,omitempty"`
	// Rollback is "" unless the deploy is accepted, and replaces a program that could return.
	Rollback Rollback `json:"rollback,omitempty"`
	// Rewritten lists the output topics to which the deploy sends results that the app may have written before.
	// RewrittenByRollback lists those of the rollback.
	Rewritten, RewrittenByRollback []string `json:"-"`
	// Rebuild is nil unless the deploy recomputes stores.
	Rebuild *Rebuild `json:"rebuild,omitempty"`
	// Missing lists the commands that create the missing topics for the program's outputs and global tables.
	Missing []string `json:"missing,omitempty"`
	// Running is the deployed manifest. It is nil if the app hasn't run yet or has no durable state.
	Running *manifest.Manifest `json:"running"`
	// Program is the new manifest, with the changelogs that its stores will use. It doesn't list retired stores and
	// topics yet.
	Program *manifest.Manifest `json:"program"`
	// Change leads from Running to Program.
	Change *Change `json:"-"`

	// inFlight holds the entries for [Comparison.NoteInFlight], by topic.
	inFlight map[string]plan.InFlight
	// history is the argument of [NewComparison].
	history *History
}

// NewComparison compares a program's manifest with the deployed one, which may be nil. If history is nil, a deploy
// that needs a rebuild is refused.
func NewComparison(running, program *manifest.Manifest, history *History) *Comparison {
	program = withChangelogsOf(program, running)
	result := &Comparison{App: program.App, Class: Safe, Differences: []Difference{}, Running: running, Program: program, history: history}
	result.Change = NewChange(running, program)
	result.Amend(UnreadableFeeds(program))
	if running == nil {
		return result
	}
	c := decideStores(result.Change, history)
	c.rebuild = c.replaceChangelogs()
	result.Rebuild = c.rebuild
	result.inFlight = c.inFlight
	result.Differences = append(result.Differences, c.differences()...)
	result.Outputs = c.outputs
	for _, store := range slices.Sorted(maps.Keys(c.decisions)) {
		result.Decisions = append(result.Decisions, *c.decisions[store])
	}
	result.Rewritten = c.rewrittenTopics()
	result.Class = ClassOf(result.Differences)
	return result
}

// RefuseHistory refuses to write an output's history, because its topic isn't empty.
func (c *Comparison) RefuseHistory(topic string) {
	what := fmt.Sprintf("topic %s already has records, which WithHistory could duplicate", topic)
	c.Amend([]Difference{Refusal(topic, what, Manual("write to a new topic").To("avoid duplicates", KeepsData))})
}

// Refuse marks the deploy as incompatible for a reason that doesn't depend on the program.
func (c *Comparison) Refuse(why string) {
	c.Class = Incompatible
	c.Refusal = why
}

// String returns the differences as text, and whether the program can start.
func (c *Comparison) String() string {
	var b strings.Builder
	switch {
	case c.Running == nil:
		fmt.Fprintf(&b, "app %q has no plan in the cluster: it has not run yet, or it was reset\n", c.App)
	case len(c.Differences) == 0:
		fmt.Fprintf(&b, "app %q: the program's plan is the one that ran last\n", c.App)
	default:
		fmt.Fprintf(&b, "app %q: the program's plan differs from the one that ran last:\n", c.App)
	}
	heading := b.Len()
	lines := tabwriter.NewWriter(&b, 0, 0, 2, ' ', 0)
	for _, decisions := range [][]Decision{c.Decisions, c.Outputs} {
		for _, d := range decisions {
			if slices.ContainsFunc(c.Differences, d.isRefusedBy) {
				d.Action = Refuse
				d.Why = "see below"
			}
			if d.Action == CatchUp { // to users, it's a rebuild like any other, and Why says with which rows it begins
				d.Action = Replay
			}
			if d.Why != unchanged {
				fmt.Fprintf(lines, "  %s\t%s\t%s\n", d.Action, cmp.Or(d.Store, d.Output), d.Why)
			}
		}
		_ = lines.Flush() // writing to memory can't fail; the outputs get columns of their own, because their names are longer
	}
	for _, d := range c.Differences {
		if isCovered := d.store != "" || d.isRoutine; !isCovered && d.Class != Incompatible {
			fmt.Fprintln(&b, d.Message())
		}
	}
	for _, d := range Refusals(c.Differences) {
		fmt.Fprintln(&b, d.Message())
	}
	if len(c.Differences) > 0 && b.Len() == heading {
		b.WriteString("  no store or output is affected; to apply a changed function to past records too, raise its topology.Version\n")
	}
	if len(c.Missing) > 0 {
		fmt.Fprintf(&b, "topics are missing; unless the program creates them at startup, run:\n  %s\n", strings.Join(c.Missing, "\n  "))
	}
	if c.Refusal != "" {
		b.WriteString(c.Refusal + "\n")
	}
	if c.Class == Incompatible {
		b.WriteString("incompatible: the program refuses to start\n")
	}
	return b.String()
}

// Amend adds differences that were found by inspecting the cluster. Each replaces any existing difference with the
// same operator and description.
func (c *Comparison) Amend(found []Difference) {
	c.Differences = append(slices.DeleteFunc(c.Differences, func(d Difference) bool {
		return slices.ContainsFunc(found, func(f Difference) bool { return f.Operator == d.Operator && f.What == d.What })
	}), found...)
	if ClassOf(found) == Incompatible {
		c.Class = Incompatible
	}
}
