package deploy

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/leatlog/leat/internal/plan/entityinfo"
	"github.com/leatlog/leat/internal/plan/prop"
	"github.com/leatlog/leat/stream/internal/engine/checkpoint"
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

// decide sets c.decisions for all of the program's stores. A store is kept unless it is outdated, or has to be replaced
// together with an outdated one. So each pass below handles the outdated stores that still have the action Keep.
func (c *comparison) decide() {
	c.decisions = map[string]*Decision{}
	var outdated []*manifest.Operator
	for _, o := range c.new.StoreOperators() {
		why := c.whyOutdated(o)
		c.decisions[o.Store] = &Decision{Action: Keep, Store: o.Store, Why: why}
		if why != "" {
			outdated = append(outdated, o)
		}
	}
	c.decideCatchUps()
	// Apply FromNow options first. They affect the later passes, because a store that starts empty prevents rebuilding
	// the stores that depend on it.
	for _, o := range outdated {
		if partners := beginTogether(c.new, o); c.startsFromNow(o) && c.areReplaceable(partners) {
			c.assign(StartEmpty, partners)
		}
	}
	for _, o := range outdated {
		if c.decisions[o.Store].Action == Keep && c.needsReplay(o) {
			c.decisions[o.Store].obstacle = c.tryReplay(o)
		}
	}
	for _, o := range c.addedHistoryOutputs() {
		c.decideHistory(o)
	}
	for _, o := range outdated {
		// A rollback often follows a crash, and only a refill can take over the records on their way to a kept table.
		prefersRefill := c.mode.returns() && c.decisions[o.Store].Action == Replay && c.new.CanBeFilled(o)
		if prefersRefill || (c.decisions[o.Store].Action == Keep && c.needsReplay(o)) {
			c.tryRefill(o)
		}
	}
	for _, o := range c.derivedFromCatchUps() { // after a migration, these don't look outdated
		if c.decisions[o.Store].Action == Keep {
			c.decisions[o.Store].Why = "it is computed from a store that returns to its previous rows"
			c.tryRefill(o)
		}
	}
	c.decideCollections()
	for _, o := range outdated {
		if c.decisions[o.Store].Action == Keep {
			c.decideWithoutReplay(o)
		}
	}
	c.refuseEmptiedTotals()
	for store, d := range c.decisions {
		was := c.old.AnyStore(store)
		now := c.new.Store(store)
		if d.Action == Keep && (c.migrates(was, now) || c.rewrites(was, now)) {
			d.Action = Migrate
		}
	}
}

// whyOutdated explains why an operator's store can't simply be kept, or returns "" if it can.
func (c *comparison) whyOutdated(o *manifest.Operator) string {
	now := c.new.Store(o.Store)
	was := c.old.AnyStore(o.Store)
	if was == nil {
		return "new"
	}
	if change, found := c.redefinition(was, now); found {
		return change.What
	}
	retired := c.old.Retired(manifest.StorePlace(o.Store))
	heldRecords := retired != nil && retired.Held
	switch {
	case heldRecords && now.IsReplaceable():
		return "re-added"
	case o.OnlyHolds(): // waiting records are never recomputed
		return ""
	case !now.IsReplaceable() && slices.Equal(ownVersions(was), ownVersions(now)): // changes upstream don't affect a store that can't be replaced
		return ""
	case c.old.Store(o.Store) == nil:
		return "re-added"
	case c.hasNewVersion(was, now):
		return "version changed"
	}
	return c.whyMixed(o)
}

// areReplaceable reports whether the stores of some operators are all either new or replaceable.
func (c *Change) areReplaceable(operators []*manifest.Operator) bool {
	return !slices.ContainsFunc(operators, func(o *manifest.Operator) bool {
		was := c.old.AnyStore(o.Store)
		return was != nil && (was.Permanent || !c.new.Store(o.Store).IsReplaceable())
	})
}

// needsReplay reports whether an outdated store would be wrong if it simply started empty.
func (c *comparison) needsReplay(o *manifest.Operator) bool {
	switch {
	case o.OnlyHolds():
		return false
	case slices.ContainsFunc(beginTogether(c.new, o), c.existed), c.leadsToSwitchedOutput(o):
		return true
	}
	return c.hasMissedInput(o) && !c.new.CanBeFilled(o)
}

func (c *Change) existed(o *manifest.Operator) bool { return c.old.AnyStore(o.Store) != nil }

// hasMissedInput reports whether the app has already read from a topic that feeds an operator.
func (c *comparison) hasMissedInput(o *manifest.Operator) bool {
	return slices.ContainsFunc(c.new.InputsFeeding(o), c.hasRead)
}

func (c *comparison) hasRead(topic string) bool {
	if c.history == nil || c.history.Commits == nil {
		return c.old.Input(topic) != nil
	}
	return c.history.Commits.HasRead(topic) || c.old.Preloaded()[topic] != nil
}

// resumesMidway reports whether the app would continue in a topic instead of reading it from its start. That includes a
// removed input that a reset has rewound only partway.
func (c *comparison) resumesMidway(topic string) bool {
	if c.hasRead(topic) {
		return true
	}
	if c.history == nil {
		return false
	}
	return slices.ContainsFunc(c.history.Commits[topic], func(commit checkpoint.Commit) bool {
		return commit.Offset > 0 && commit.Checkpoint.TopicID != [16]byte{}
	})
}

// tryReplay marks an operator's store and all related stores for rebuilding, or returns the obstacle that prevents
// this.
func (c *comparison) tryReplay(o *manifest.Operator) obstacle {
	together := c.rebuiltWith(o)
	found := c.obstacleFor(together)
	if found.why == "" {
		c.assign(Replay, together)
	}
	return found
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

// decideWithoutReplay handles an outdated store that won't be rebuilt. It starts empty if nothing is lost that way.
func (c *comparison) decideWithoutReplay(o *manifest.Operator) {
	d := c.decisions[o.Store]
	partners := beginTogether(c.new, o)
	switch {
	case !slices.ContainsFunc(partners, c.hasMissedRecords):
		d.Why += "; it has missed no records"
	case !c.areReplaceable(partners), slices.ContainsFunc(partners, c.hasSomethingToLose):
		d.Action = Refuse
	default:
		c.assign(StartEmpty, partners)
	}
}

// hasMissedRecords reports whether an outdated store may lack the effects of some records. It returns false only for
// a store that was removed and then re-added unchanged, with none of its input processed in between. See [manifest.Ledger].
func (c *comparison) hasMissedRecords(o *manifest.Operator) bool {
	was := c.old.RetiredStore(o.Store)
	e := c.old.Retired(manifest.StorePlace(o.Store))
	if was == nil || e == nil || !c.hasMissedNothing(o) {
		return true
	}
	now := c.new.Store(o.Store)
	_, isRedefined := c.redefinition(was, now)
	isOtherInput := func(topic string) bool { return !e.Reads(topic, c.new.InputID(topic)) }
	return isRedefined || c.hasNewVersion(was, now) || c.whyMixed(o) != "" || slices.ContainsFunc(c.new.InputsFeeding(o), isOtherInput)
}

// hasSomethingToLose reports whether starting an operator's store empty would lose state or give wrong results.
func (c *comparison) hasSomethingToLose(o *manifest.Operator) bool {
	now := c.new.Store(o.Store)
	if c.old.Store(o.Store) == nil {
		needsWholePast := entityinfo.IsStatesFormat(now.Value) || (o.CopyOf != "" && c.old.Store(o.CopyOf) != nil && now.IsVersioned())
		// A store that a rollback re-adds is treated as new, unless an output still holds its earlier rows.
		hasRowsInOutput := c.existed(o) && !c.new.CanBeFilled(o) && o.Past != prop.InWindows &&
			slices.ContainsFunc(c.new.OutputsOf(o).Tables, func(sink *manifest.Operator) bool {
				return c.old.HasPlace(c.new.PlaceOf(sink)) || c.old.Retired(c.new.PlaceOf(sink)) != nil
			})
		losesRows := hasRowsInOutput && !c.mayStartAgain(o)
		return losesRows || (needsWholePast && c.hasMissedInput(o))
	}
	// While a table is refilled, its rows disappear and come back. That is acceptable only if nothing sees it except the
	// tables that are refilled along with it.
	partners := beginTogether(c.new, o)
	wouldNotice := func(later *manifest.Operator) bool {
		place := c.new.PlaceOf(later)
		return place != manifest.NoPlace && c.old.HasPlace(place) && !slices.Contains(partners, later)
	}
	isRefilledUnseen := c.new.CanBeFilled(o) && !slices.ContainsFunc(c.new.Behind(o.Name), wouldNotice)
	return !o.OnlyHolds() && !isRefilledUnseen
}

// addedHistoryOutputs returns the outputs with topology.WithHistory that an earlier program lacks.
func (c *Change) addedHistoryOutputs() []*manifest.Operator {
	return c.new.Where(func(o *manifest.Operator) bool { return o.WithHistory && !c.existedBefore(o) })
}

// decideHistory adds a new WithHistory output to the rebuild, so that it receives the results of past input. If those
// results can't be recomputed, it refuses the deploy.
func (c *comparison) decideHistory(output *manifest.Operator) {
	if !c.hasMissedInput(output) {
		return
	}
	if found := c.tryReplay(output); found.why != "" {
		choices := []Choice{NewEdit(RemoveHistory, output.Name, 0).To("begin with the next record", KeepsData)}
		if found.isLoss {
			choices = append(choices, NewEdit(AddFromRetained, output.Name, c.nextVersion(output)).To("use the records that are left", KeepsData))
		}
		c.refuse(output.Name, "its history can't be recomputed, because "+found.why, choices...).Reason = NoHistory
		return
	}
	c.republished = append(c.republished, output)
	c.add(Rebuilt, output.Name, "", fmt.Sprintf("topic %s first receives the results of all retained input", output.Topic), "")
}

// hasMissedNothing reports whether the deploy brings back an operator's store or output, and the app hasn't processed any of
// its input since it was retired.
func (c *comparison) hasMissedNothing(o *manifest.Operator) bool {
	endedAtCut := c.old.Entry(c.new.PlaceOf(o)).End == manifest.AtLastCut
	return endedAtCut && c.history != nil && standsAtCut(c.old.LastCut, c.history.Commits, c.new.TopicsBefore(o)...)
}
