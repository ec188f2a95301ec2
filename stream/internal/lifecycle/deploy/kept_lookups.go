package deploy

import (
	"slices"

	"github.com/leatlog/leat/internal/plan/prop"
	"github.com/leatlog/leat/stream/internal/manifest"
)

// Suppose that an app keeps a table of users, and that retention has deleted last year's sign-ups. A rebuild that computed its
// own table from that topic would find no row for most users. So it loads the app's table from its changelog, before all other
// input, and joins against those current rows. A row that changes meanwhile applies as soon as it is read. So the results
// differ from those in time order, and take FromRetained.

// outlivingTables returns the tables that the deploy keeps, and that have rows which their retained input wouldn't give.
func (c *comparison) outlivingTables() []*manifest.Operator {
	if c.history == nil {
		return nil
	}
	truncated := map[string]Loss{}
	for topic, loss := range c.history.Losses {
		truncated[topic] = Loss{Beginning: loss.Beginning}
	}
	gaps := Gaps(c.new, truncated)
	return slices.DeleteFunc(c.storesWith(Keep, Migrate), func(o *manifest.Operator) bool {
		lacksInput := slices.ContainsFunc(gaps, func(gap Gap) bool { return gap.Operator == o.Name }) || len(c.missingInputs(o)) > 0
		return !lacksInput || !o.HasRows() || o.CopyOf != "" || c.whyOutdated(o) != ""
	})
}

// keptLookups returns the outliving tables whose current rows a rebuild loads in order to run some operators. It returns an
// obstacle if the rebuild looks up such a table, but can't use its current rows.
func (c *comparison) keptLookups(last []string) (tables []*manifest.Operator, found obstacle) {
	outliving := c.outlivingTables()
	needHistory := slices.DeleteFunc(c.new.Named(last), c.new.CanBeFilled)
	fed := c.new.Walk(manifest.NamesOf(needHistory), c.new.Feeders)
	var lookups []string
	c.new.Walk(last, func(o *manifest.Operator) []string {
		isPlain := slices.Contains(outliving, o) && o.Time == prop.Timeless && c.isReadable(o)
		if isPlain && !slices.Contains(fed, o) && !slices.Contains(last, o.Name) {
			tables = append(tables, o)
			return nil
		}
		// A join of tables receives the rows of both sides, even if the compiler also gives it a copy to look up.
		if receivesAllRows := o.Emits == prop.Rows || o.Emits == prop.Changes; !receivesAllRows {
			lookups = append(lookups, o.Inputs[len(o.Senders()):]...)
		}
		return c.new.Dependencies(o)
	})
	isLoaded := func(o *manifest.Operator) bool { return slices.Contains(tables, o) }
	for _, o := range c.new.WalkUntil(lookups, c.new.Dependencies, isLoaded) {
		if slices.Contains(outliving, o) && !isLoaded(o) && !slices.Contains(last, o.Name) {
			return tables, because("store %q has rows whose input is gone, and its current rows can't stand in for the past ones", o.Store)
		}
	}
	return tables, obstacle{}
}

// storesLoadedFor names the loaded tables that an operator depends on.
func (c *comparison) storesLoadedFor(o *manifest.Operator) (stores []string) {
	for _, table := range c.loadedTables() {
		if slices.Contains(c.rebuiltOperators([]string{o.Name}), table) {
			stores = append(stores, table.Store)
		}
	}
	return stores
}

// loadedTables returns the outliving tables that the deploy's rebuild loads.
func (c *comparison) loadedTables() []*manifest.Operator {
	tables, _ := c.keptLookups(c.replayedEnds())
	return tables
}
