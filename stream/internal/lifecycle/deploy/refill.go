package deploy

import (
	"slices"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/prop"
	"github.com/leatlog/leat/state"
	"github.com/leatlog/leat/stream/internal/engine/checkpoint"
	"github.com/leatlog/leat/stream/internal/manifest"
)

// A derived table depends only on other tables' current rows. Suppose that an app has each user's all-time total, and adds up
// the totals by country. If the sum by country changes, the input may be long gone, but the totals are in their changelog.
// So the rebuild reads that changelog, and runs only the operators downstream of it.
//
// A changelog doesn't tell when a row had which value. Its rows must therefore reach nothing but derived tables.

// tryRefill marks an outdated store and the related stores for rebuilding, if that becomes possible by reading kept or migrated
// tables. Related stores that aren't derived from tables are replayed as usual.
func (c *comparison) tryRefill(o *manifest.Operator) {
	together := c.rebuiltWith(o)
	derived := slices.DeleteFunc(slices.Clone(together), func(member *manifest.Operator) bool { return !c.new.CanBeFilled(member) })
	replayed := slices.DeleteFunc(slices.Clone(together), c.new.CanBeFilled)
	if len(derived) == 0 || c.obstacleFor(replayed).why != "" {
		return
	}
	trial := *c
	trial.decisions = map[string]*Decision{}
	for store, d := range c.decisions {
		trial.decisions[store] = new(*d)
	}
	trial.assign(Replay, together)
	trial.assign(Refill, derived)
	if trial.canRefill() {
		c.decisions = trial.decisions
	}
}

// refillPaths returns the tables that the rebuild reads from their changelogs, and the operators that lead from any table to
// some refilled stores, including those stores.
func (c *comparison) refillPaths(refilled ...*manifest.Operator) (tables, between []*manifest.Operator) {
	c.new.Walk(manifest.NamesOf(refilled), func(o *manifest.Operator) []string {
		switch d := c.decisions[o.Store]; {
		case d != nil && (d.Action == Replay || d.Action == CatchUp):
			return nil
		case o.HasRows() && o.CopyOf == "" && !c.isRecomputed(o):
			tables = append(tables, o)
			return nil
		}
		between = append(between, o)
		return o.Inputs
	})
	return tables, between
}

// canRefill reports whether the rebuild can carry out the decisions so far.
func (c *comparison) canRefill() bool {
	tables, between := c.refillPaths(c.storesWith(Refill)...)
	for _, o := range between {
		isAdoptable := !c.isRecomputed(o) || c.checkAdoptable(o).why == ""
		if o.Role == prop.Source || o.Time != prop.Timeless || checkReplayable(c.new, o).why != "" || !isAdoptable {
			return false
		}
	}
	needHistory := manifest.NamesOf(slices.Concat(c.storesWith(Replay, CatchUp), c.republished))
	replayed := c.new.Walk(needHistory, c.new.Dependencies)
	isUnfit := func(table *manifest.Operator) bool {
		return slices.Contains(replayed, table) || !c.hasUsableChangelog(table)
	}
	readsRows := len(tables) > 0 || len(c.fillsFromCopies()) > 0
	return readsRows && !slices.ContainsFunc(tables, isUnfit)
}

// needsPastOfRefillTable reports whether replaying an operator needs a table that the rebuild only reads from its changelog.
func (c *comparison) needsPastOfRefillTable(o *manifest.Operator) bool {
	tables, _ := c.refillPaths(c.storesWith(Refill)...)
	return overlaps(c.new.Upstream(o), tables)
}

// hasUsableChangelog reports whether a table's present changelog holds the rows that the table will have after the deploy.
func (c *comparison) hasUsableChangelog(table *manifest.Operator) bool {
	d := c.decisions[table.Store]
	return d != nil && d.Action == Keep && d.Why == "" && c.isReadable(table)
}

// isReadable reports whether a rebuild can take a table's rows from its changelog.
func (c *Change) isReadable(table *manifest.Operator) bool {
	was := c.old.Store(table.Store)
	if was == nil || was.Changelog == "" || was.Kind != state.KeyValue.String() {
		return false
	}
	isAlsoInput := c.new.Input(was.Changelog) != nil || c.new.Output(was.Changelog) != nil // a plan reads each topic once
	isPartitionedAlike := was.Permanent || c.checkAdoptable(table).why == ""
	return !isAlsoInput && isPartitionedAlike
}

// tablesFromChangelogs returns the tables whose rows the rebuild reads from their changelogs, instead of computing them.
func (c *comparison) tablesFromChangelogs() []*manifest.Operator {
	tables, _ := c.refillPaths(c.storesWith(Refill)...)
	return append(tables, c.loadedTables()...)
}

// rebuiltOperators returns the operators that the rebuild runs in order to fill some stores and outputs.
func (c *comparison) rebuiltOperators(last []string) []*manifest.Operator {
	tables := c.tablesFromChangelogs()
	return c.new.WalkUntil(last, c.new.Dependencies, func(o *manifest.Operator) bool { return slices.Contains(tables, o) })
}

// changelogInputs returns [Rebuild.Changelogs].
func (c *comparison) changelogInputs() (inputs []plan.ChangelogInput) {
	tables := c.tablesFromChangelogs()
	for _, o := range c.new.StoreOperators() {
		was, now := c.definitions(o)
		in := plan.ChangelogInput{Store: o.Store, Migrates: c.isMigrated[now.Name] && c.isReplaced(o.Store), EmitsRows: slices.Contains(tables, o)}
		if !in.Migrates && !in.EmitsRows {
			continue
		}
		in.Topic = was.Changelog
		in.IsHashed = in.EmitsRows && c.isHashed(was)
		in.Versions = map[string]int{}
		for _, t := range c.storedContents(was, now).types {
			in.Versions[t.Role] = t.Current().Number
			if t.HasTags() {
				in.Versions[t.Role] = 1
			}
		}
		index := c.old.AnyStore(o.Store + plan.IndexSuffix)
		if in.Migrates && index != nil && index.IsIndex() && c.isReplaced(index.Name) && index.Partitions == was.Partitions {
			in.IndexTopic = index.Changelog
		}
		inputs = append(inputs, in)
	}
	return inputs
}

// isHashed reports whether Leat has chosen the partitions of a table's rows, in a repartition or in a rescale.
func (c *comparison) isHashed(table *manifest.Store) bool {
	wasSplit := func(commit checkpoint.Commit) bool { return commit.Checkpoint.Input.Split.From > 0 }
	return !slices.ContainsFunc(table.Sources, func(topic string) bool {
		return readsDirectly(c.old, table.Operator, topic) && !slices.ContainsFunc(c.history.Commits[topic], wasSplit)
	})
}

// ChangelogTopics returns the serving app's changelogs that the rebuild reads.
func (r *Rebuild) ChangelogTopics() (topics []string) {
	for _, in := range r.Changelogs {
		topics = append(topics, in.Topic)
		if in.IndexTopic != "" {
			topics = append(topics, in.IndexTopic)
		}
	}
	return topics
}

// readsRowsOf reports whether the rebuild takes a table's rows from its changelog. r may be nil.
func (r *Rebuild) readsRowsOf(table *manifest.Operator) bool {
	return r != nil && slices.ContainsFunc(r.Changelogs, func(in plan.ChangelogInput) bool { return in.Store == table.Store && in.EmitsRows })
}

// refilled explains the decision to refill a store.
func (c *comparison) refilled(d *Decision, o *manifest.Operator) {
	tables, _ := c.refillPaths(o)
	var stores []string
	for _, table := range tables {
		stores = append(stores, table.Store)
	}
	if len(stores) > 0 {
		d.Why = clauses(d.Why, "reads the rows of "+listOf("store", stores))
	}
	d.Why = clauses(d.Why, c.effects(o))
	c.addForStore(Rebuilt, c.new.Store(o.Store), "refilled: "+d.Why, "")
}
