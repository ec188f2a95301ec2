package deploy

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/leatlog/leat/stream/internal/manifest"
)

// Action is what a deploy does with a store.
type Action string

// The actions.
const (
	// Keep continues with the store's contents, and Migrate converts them into a new changelog.
	Keep    Action = "keep"
	Migrate Action = "migrate"
	// Replay recomputes the store from the input, see [Rebuild].
	Replay Action = "rebuild"
	// CatchUp is a rebuild that begins with the rows that the store had under the previous program, see catch_up.go.
	CatchUp Action = "catch up"
	// Refill recomputes a derived table from other tables' rows, as part of the rebuild.
	Refill Action = "refill"
	// StartEmpty begins with an empty store. If the store is computed from tables, it is then backfilled with their rows.
	StartEmpty Action = "start"
	// Drop stops using the store, but doesn't delete its changelog.
	Drop Action = "drop"
	// Refuse stops the deploy until the user has chosen what should happen to the store.
	Refuse Action = "refuse"
)

// Decision says what a deploy does with one store or output.
type Decision struct {
	Action Action `json:"action"`
	// Either Store or Output is set. Output has the form "topic NAME" or "sink NAME".
	Store  string `json:"store,omitempty"`
	Output string `json:"output,omitempty"`
	// Why has the reason and the consequences.
	Why string `json:"why"`

	// obstacle is the zero value unless the store should have been rebuilt, but can't be.
	obstacle obstacle
	// onlyForOutput is set if an unchanged store is rebuilt because an output needs its closed windows.
	onlyForOutput bool
	// sink is the operator that writes Output.
	sink string
}

func (d Decision) isRefusedBy(other Difference) bool {
	isAbout := (d.Store != "" && other.store == d.Store) || (d.sink != "" && other.Operator == d.sink)
	return isAbout && other.Class == Incompatible
}

// storesWith returns the operators whose stores get one of some actions.
func (c *comparison) storesWith(actions ...Action) []*manifest.Operator {
	return slices.DeleteFunc(c.new.StoreOperators(), func(o *manifest.Operator) bool {
		d := c.decisions[o.Store]
		return d == nil || !slices.Contains(actions, d.Action)
	})
}

// isRecomputed reports whether the decision so far is to compute an operator's store in the rebuild.
func (c *comparison) isRecomputed(o *manifest.Operator) bool {
	d := c.decisions[o.Store]
	return d != nil && (d.Action == Replay || d.Action == Refill)
}

// assign sets the action for the operators' stores. If a decision has no reason yet, its reason becomes that the
// store follows one of the others.
func (c *comparison) assign(action Action, operators []*manifest.Operator) {
	for _, o := range operators {
		if d := c.decisions[o.Store]; d != nil {
			d.Action = action
			d.Why = cmp.Or(d.Why, c.whyJoinDiffers(o), fmt.Sprintf("follows %q", c.firstBefore(o, operators).Name))
		}
	}
}

// firstBefore returns the first of some operators that is upstream of o, or else the very first.
func (c *Change) firstBefore(o *manifest.Operator, operators []*manifest.Operator) *manifest.Operator {
	upstream := c.new.Upstream(o)[1:]
	return operators[max(0, slices.IndexFunc(operators, func(from *manifest.Operator) bool { return slices.Contains(upstream, from) }))]
}
