package deploy

import (
	"slices"

	"github.com/leatlog/leat/internal/plan/prop"
	"github.com/leatlog/leat/stream/internal/manifest"
)

// Suppose that carts expire after an hour, and a stream reports them as abandoned. If a cart expired in the rebuild before
// it had in the app, it would never be reported. In the opposite case it would be reported twice. So a rebuild removes
// rows exactly as far as the serving program has. This file finds the tables concerned, and package cut steers them.

// emitsExpiry reports whether an operator is a table that emits a tombstone when a row's time-to-live ends.
func emitsExpiry(o *manifest.Operator) bool { return o.Time == prop.TaskTime && o.HasRows() }

// expiryPins returns [Rebuild.Expiring] for a rebuild that fills the stores and outputs of some operators.
func (c *comparison) expiryPins(names []string) map[string]Pin {
	rebuilt := c.new.Named(names)
	replayed := c.rebuiltOperators(names)
	readFromChangelogs, _ := c.refillPaths(c.storesWith(Refill)...)
	pins := map[string]Pin{}
	for _, o := range c.new.Walk(names, c.new.Feeders) {
		if !slices.Contains(replayed, o) || slices.Contains(readFromChangelogs, o) {
			continue
		}
		if was := c.expiredIn(o); was != nil {
			pins[o.Name] = Pin{Serving: was, MustMatch: needsExactTimers(c.new, o, rebuilt)}
		}
	}
	return pins
}

// expiredIn returns the store in which a table's rows have expired so far, perhaps under another name, or nil.
func (c *Change) expiredIn(table *manifest.Operator) (renamed *manifest.Store) {
	if !emitsExpiry(table) {
		return nil
	}
	readers := c.new.PlacesOf(c.new.WithStores(c.new.Behind(table.Name)))
	isReader := func(place manifest.Place) bool { return place != manifest.NoPlace && slices.Contains(readers, place) }
	for _, was := range c.old.StoreOperators() {
		switch {
		case !emitsExpiry(was):
		case was.Store == table.Store:
			return c.old.Store(was.Store)
		case c.new.Store(was.Store) == nil && c.old.Store(table.Store) == nil:
			if slices.ContainsFunc(c.old.PlacesOf(c.old.WithStores(c.old.Behind(was.Name))), isReader) {
				renamed = c.old.Store(was.Store)
			}
		}
	}
	return renamed
}

// needsExactTimers reports whether it matters if a table's row expires, or an outer join gives up on a record, in only one of the
// rebuild and the app. It doesn't if the operator is rebuilt with all stores downstream, and corrections can complete their outputs.
func needsExactTimers(m *manifest.Manifest, first *manifest.Operator, rebuilt []*manifest.Operator) bool {
	return slices.ContainsFunc(m.WithStores(m.Behind(first.Name)), func(o *manifest.Operator) bool {
		switch {
		case o.Store == "":
			return false
		case !slices.Contains(rebuilt, o):
			return true
		case o == first && areOfJoin(o.Windows): // its corrections are the results that the previous join still owed
			return false
		}
		outputs := m.OutputsOf(o)
		// One correction stands for one of the table's own tombstones, but could merge several updates further downstream.
		takesEveryUpdate := func(sink *manifest.Operator) bool { return needsEveryUpdate(m, sink) }
		couldSkipUpdates := o != first && slices.ContainsFunc(outputs.Tables, takesEveryUpdate)
		return len(outputs.Streams) > 0 || couldSkipUpdates
	})
}

// checkExpiry checks that a table's rows have the same deadlines in a rebuild as they had in the app, if that matters.
func (c *Change) checkExpiry(o *manifest.Operator, rebuilt []*manifest.Operator) obstacle {
	if !emitsExpiry(o) {
		return obstacle{}
	}
	if !slices.Contains(rebuilt, o) && c.hadOtherTTL(o.Store) {
		return because("the rows of store %q have had another time-to-live", o.Store).or(c.rebuildToo(o))
	}
	was := c.expiredIn(o)
	if was != nil && was.TTL != c.new.Store(o.Store).TTL && needsExactTimers(c.new, o, rebuilt) {
		return because("the time-to-live of store %q has changed too, so rows could expire twice or unnoticed", o.Store).
			unless("change the time-to-live in a later deploy")
	}
	return obstacle{}
}

// hadOtherTTL returns [manifest.Entry.HadOtherTTL] for a store that the deploy keeps.
func (c *Change) hadOtherTTL(store string) bool {
	was := c.old.AnyStore(store)
	return was != nil && (was.TTL != c.new.Store(store).TTL || c.old.Entry(manifest.StorePlace(store)).HadOtherTTL)
}
