package deploy

import (
	"slices"

	"github.com/leatlog/leat/internal/plan/prop"
)

// Suppose that carts expire after an hour, and a stream reports them as abandoned. If a cart expired in the rebuild before
// it had in the app, it would never be reported. In the opposite case it would be reported twice. So a rebuild removes
// rows exactly as far as the serving program has. This file finds the tables concerned, and package cut steers them.

// emitsExpiry reports whether an operator is a table that emits a tombstone when a row's time-to-live ends.
func (o *ManifestOperator) emitsExpiry() bool { return o.Time == prop.TaskTime && o.hasRows() }

// expiryPins returns [Rebuild.Expiring] for a rebuild that fills the stores and outputs of some operators.
func (c *comparison) expiryPins(names []string) map[string]Pin {
	rebuilt := c.new.named(names)
	replayed := c.rebuiltOperators(names)
	readFromChangelogs, _ := c.refillPaths(c.storesWith(Refill)...)
	pins := map[string]Pin{}
	for _, o := range c.new.walk(names, c.new.feeders) {
		if !slices.Contains(replayed, o) || slices.Contains(readFromChangelogs, o) {
			continue
		}
		if was := c.expiredIn(o); was != nil {
			pins[o.Name] = Pin{Serving: was, MustMatch: c.new.needsExactTimers(o, rebuilt)}
		}
	}
	return pins
}

// expiredIn returns the store in which a table's rows have expired so far, perhaps under another name, or nil.
func (c *Change) expiredIn(table *ManifestOperator) (renamed *ManifestStore) {
	if !table.emitsExpiry() {
		return nil
	}
	readers := c.new.placesOf(c.new.withStores(c.new.behind(table.Name)))
	isReader := func(place string) bool { return place != "" && slices.Contains(readers, place) }
	for _, was := range c.old.storeOperators() {
		switch {
		case !was.emitsExpiry():
		case was.Store == table.Store:
			return find(c.old.Stores, was.Store)
		case find(c.new.Stores, was.Store) == nil && find(c.old.Stores, table.Store) == nil:
			if slices.ContainsFunc(c.old.placesOf(c.old.withStores(c.old.behind(was.Name))), isReader) {
				renamed = find(c.old.Stores, was.Store)
			}
		}
	}
	return renamed
}

// needsExactTimers reports whether it matters if a table's row expires, or an outer join gives up on a record, in only one of the
// rebuild and the app. It doesn't if the operator is rebuilt with all stores downstream, and corrections can complete their outputs.
func (d *Description) needsExactTimers(first *ManifestOperator, rebuilt []*ManifestOperator) bool {
	return slices.ContainsFunc(d.withStores(d.behind(first.Name)), func(o *ManifestOperator) bool {
		switch {
		case o.Store == "":
			return false
		case !slices.Contains(rebuilt, o):
			return true
		case o == first && areOfJoin(o.Windows): // its corrections are the results that the previous join still owed
			return false
		}
		outputs := d.outputsOf(o)
		// One correction stands for one of the table's own tombstones, but could merge several updates further downstream.
		couldSkipUpdates := o != first && slices.ContainsFunc(outputs.tables, d.needsEveryUpdate)
		return len(outputs.streams) > 0 || couldSkipUpdates
	})
}

// checkExpiry checks that a table's rows have the same deadlines in a rebuild as they had in the app, if that matters.
func (c *Change) checkExpiry(o *ManifestOperator, rebuilt []*ManifestOperator) obstacle {
	if !o.emitsExpiry() {
		return obstacle{}
	}
	if !slices.Contains(rebuilt, o) && c.hadOtherTTL(o.Store) {
		return because("the rows of store %q have had another time-to-live", o.Store).or(c.rebuildToo(o))
	}
	was := c.expiredIn(o)
	if was != nil && was.TTL != find(c.new.Stores, o.Store).TTL && c.new.needsExactTimers(o, rebuilt) {
		return because("the time-to-live of store %q has changed too, so rows could expire twice or unnoticed", o.Store).
			unless("change the time-to-live in a later deploy")
	}
	return obstacle{}
}

// hadOtherTTL returns [Entry.HadOtherTTL] for a store that the deploy keeps.
func (c *Change) hadOtherTTL(store string) bool {
	was := c.old.anyStore(store)
	return was != nil && (was.TTL != find(c.new.Stores, store).TTL || c.old.entry(storePlace(store)).HadOtherTTL)
}
