package deploy

import (
	"fmt"
	"slices"

	"github.com/leatlog/leat/stream/internal/manifest"
)

// This file chooses an [Action] for each of the new program's stores. The stores that the program has removed get [Drop] later,
// in dropped.go.
//
// Every store begins with Keep. A store is outdated if its rows aren't what the new program would have computed, for example
// because it is new or has a new Version. The passes then offer the outdated stores one source of rows after the other, and a
// store takes the first one that works. If there is none, the store starts empty, or the deploy is refused. So while the passes
// run, Keep also means "not decided yet". Only two passes revise a decision: "refill" and "protect-totals".
//
// The passes can only rebuild if they have a [History], so a new source of rows also needs a condition in [NeedsHistory].
//
// An action often spreads to stores that aren't outdated. If a table is rebuilt, so is the sum of its rows. See
// [comparison.rebuiltWith] and [beginTogether].
//
// The scripts in testdata/decide show each pass at work, and for some passes, what would go wrong in another order.

// pass is one step of [comparison.decide].
type pass struct {
	// name identifies the pass in the scripts.
	name string
	run  func(*comparison)
}

// passes returns the passes in order. Each comment says what its pass does, and then why it runs at that point.
func passes() []pass {
	return []pass{
		// Gives every store the action Keep, and finds the outdated ones. All other passes build on that.
		{"find-outdated", (*comparison).findOutdated},

		// Lets a program that returns, as in a rollback, continue from its retired stores: CatchUp.
		// It precedes the other sources of rows, because it is exact, and needs only the input since the last deploy.
		{"catch-up", (*comparison).decideCatchUps},

		// Empties the stores for which the user has chosen FromNow: StartEmpty.
		// It precedes "replay", which would otherwise compute other stores from a past that these stores won't have.
		{"start-from-now", (*comparison).startFromNow},

		// Recomputes stores from the retained input: Replay. If that wouldn't be exact, it notes the obstacle for a later message.
		// It precedes "refill", which reads less, because only a replay reproduces the groups that have become empty.
		{"replay", (*comparison).replayOutdated},

		// Adds each new WithHistory output to the rebuild, along with the new stores that feed it, or refuses the output.
		// It precedes "refill", because a rebuild can't both replay a table for this output and read it from its changelog.
		{"write-history", (*comparison).writeHistory},

		// Recomputes derived tables from the changelogs of kept tables: Refill.
		// It is the fallback for "replay". For a program that returns, it also overrides "replay" where it can.
		{"refill", (*comparison).refillOutdated},

		// Refills the derived tables whose tables catch up, even if they don't look outdated: Refill.
		// It follows "refill", and takes only the tables that all earlier passes have left.
		{"refill-after-catch-up", (*comparison).refillAfterCatchUp},

		// Decides which keyed outputs get their past results recomputed, although no store holds those results.
		// It needs to know which stores are recomputed. It can add new stores to the rebuild, so it precedes "start-or-refuse".
		{"collect-outputs", (*comparison).decideCollections},

		// Settles the outdated stores that are left. They start empty if that loses nothing: StartEmpty, or else Refuse.
		// It gives up on a store's rows, so it follows every pass that could supply them.
		{"start-or-refuse", (*comparison).startOrRefuse},

		// Takes back StartEmpty from a total over windows if only the windows have FromNow: Refuse.
		// It follows both passes that empty stores.
		{"protect-totals", (*comparison).refuseEmptiedTotals},

		// Converts the rows of the kept stores that have a new Migrate option: Migrate.
		// A migration is a way to keep a store. A refill reads only tables whose action is Keep, so migrating tables stay Keep until now.
		{"migrate", (*comparison).migrateKept},

		// Rebuilds an unchanged store whose closed windows a new output needs: Replay.
		// Nobody has asked for that rebuild, so it comes last, where it can't become an obstacle for any other decision.
		{"recover-closed-windows", (*comparison).recoverClosedWindows},
	}
}

// decide sets c.decisions for one mode. [decideStores] chooses the mode.
func (c *comparison) decide() {
	for _, p := range passes() {
		p.run(c)
	}
}

func (c *comparison) findOutdated() {
	c.decisions = map[string]*Decision{}
	for _, o := range c.new.StoreOperators() {
		why := c.whyOutdated(o)
		c.decisions[o.Store] = &Decision{Action: Keep, Store: o.Store, Why: why}
		if why != "" {
			c.outdated = append(c.outdated, o)
		}
	}
}

// isUndecided reports whether an operator's store still has its initial action. Ask just before handling the store, because it
// may have been decided along with another store in the same pass.
func (c *comparison) isUndecided(o *manifest.Operator) bool {
	return c.decisions[o.Store].Action == Keep
}

// startFromNow can't override a catch-up, because the modes that catch up ignore FromNow. See [comparison.choosers].
func (c *comparison) startFromNow() {
	for _, o := range c.outdated {
		if partners := beginTogether(c.new, o); c.startsFromNow(o) && c.areReplaceable(partners) {
			c.assign(StartEmpty, partners)
		}
	}
}

func (c *comparison) replayOutdated() {
	for _, o := range c.outdated {
		if c.isUndecided(o) && c.needsReplay(o) {
			c.decisions[o.Store].obstacle = c.tryReplay(o)
		}
	}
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

func (c *comparison) writeHistory() {
	for _, output := range c.addedHistoryOutputs() {
		c.decideHistory(output)
	}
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

func (c *comparison) refillOutdated() {
	for _, o := range c.outdated {
		cannotReplay := c.isUndecided(o) && c.needsReplay(o)
		// A rollback often follows a crash, which leaves records in flight upstream of a kept table. A replay would include them
		// before the table does, while a refill reads only the table's rows.
		prefersRefill := c.mode.returns() && c.decisions[o.Store].Action == Replay && c.new.CanBeFilled(o)
		if cannotReplay || prefersRefill {
			c.tryRefill(o)
		}
	}
}

// refillAfterCatchUp leaves a store at Keep if its refill is impossible. [decideStores] then rejects the mode.
func (c *comparison) refillAfterCatchUp() {
	for _, o := range c.derivedFromCatchUps() { // after a migration, these don't look outdated
		if c.isUndecided(o) {
			c.decisions[o.Store].Why = "it is computed from a store that returns to its previous rows"
			c.tryRefill(o)
		}
	}
}

func (c *comparison) startOrRefuse() {
	for _, o := range c.outdated {
		if !c.isUndecided(o) {
			continue
		}
		d := c.decisions[o.Store]
		partners := beginTogether(c.new, o)
		switch {
		case !slices.ContainsFunc(partners, c.hasMissedRecords): // it was removed and re-added, and can be kept after all
			d.Why += "; it has missed no records"
		case !c.areReplaceable(partners), slices.ContainsFunc(partners, c.hasSomethingToLose):
			d.Action = Refuse
		default:
			c.assign(StartEmpty, partners)
		}
	}
}

func (c *comparison) migrateKept() {
	for _, o := range c.storesWith(Keep) {
		if was, now := c.definitions(o); c.migrates(was, now) || c.rewrites(was, now) {
			c.decisions[o.Store].Action = Migrate
		}
	}
}
