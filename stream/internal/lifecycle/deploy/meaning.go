package deploy

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/prop"
)

// A store can keep its name and types across a deploy and still change its meaning. If the deploy swaps the two sides
// of a stream join, each stored order is read as a payment. If it groups by country instead of city, the counts for
// Oslo and Norway end up in one table. To detect such changes, this file works out what feeds each of a store's
// inputs.

// feed describes the records that reach one input of an operator.
type feed struct {
	// topics lists the input topics in which the records originate.
	topics []string
	// tables lists the upstream stores whose rows the records represent. It is nil for a stream.
	tables []string
	// rows describes how the tables' rows are filtered, mapped and joined on the way, see rowsOf.
	rows string
	// keys describes where the records' keys come from: a named GroupBy, inputKeys or otherKeys. It is "" if there are
	// several origins.
	keys string
}

const (
	inputKeys = "the keys of its input"
	otherKeys = "the keys that an operator such as SelectKey has chosen"
)

// hasRows reports whether the operator materializes its output table in its store.
func (o *ManifestOperator) hasRows() bool {
	return o.Emits == prop.Rows && o.Store != "" && o.Holds != prop.HoldsUpdates
}

// passesRows reports whether the operator transforms a table's rows or updates without materializing them.
func (o *ManifestOperator) passesRows() bool {
	return !o.hasRows() && (o.Emits == prop.Rows || o.Emits == prop.MappedRows || o.Emits == prop.Updates)
}

// feedOf describes the combined output of the named operators.
func (d *Description) feedOf(names ...string) (f feed) {
	f.topics = sourceTopics(d.walk(names, (*ManifestOperator).senders))
	endsRows := func(o *ManifestOperator) bool {
		return (!o.passesRows() || o.Emits == prop.Updates) && o.Role != prop.Repartition
	}
	for _, o := range d.sendersUntil(names, endsRows) {
		if o.hasRows() {
			f.tables = append(f.tables, o.Store)
		}
	}
	var keys []string
	for _, o := range d.sendersUntil(names, (*ManifestOperator).ChangesKey) {
		switch {
		case o.Role == prop.Source:
			keys = append(keys, inputKeys)
		case o.ChangesKey() && o.Role == prop.Grouping:
			keys = append(keys, fmt.Sprintf("the keys of %q", cmp.Or(o.Formerly, o.Name)))
		case o.ChangesKey():
			keys = append(keys, otherKeys)
		}
	}
	keys = slices.Compact(keys)
	if len(keys) == 1 {
		f.keys = keys[0]
	}
	slices.Sort(f.topics)
	slices.Sort(f.tables)
	if f.tables != nil {
		f.rows = d.rowsOf(names)
	}
	return f
}

// rowsOf describes the tables that the named operators emit, as in "left-join-tables(customers,
// filter-table(cities))". It omits operators that don't change rows, and returns "" for streams and windowed tables.
func (d *Description) rowsOf(names []string) string {
	var parts []string
	for _, name := range names {
		switch o := find(d.Operators, name); {
		case o == nil:
		case o.hasRows() && o.Past != prop.InWindows:
			parts = append(parts, cmp.Or(o.CopyOf, o.Store))
		case o.Role == prop.Repartition, o.Holds == prop.HoldsUpdates:
			parts = append(parts, d.rowsOf(o.senders()))
		case o.passesRows() && o.Emits != prop.Updates && d.rowsOf(o.senders()) != "":
			parts = append(parts, o.KindLabel+"("+d.rowsOf(o.senders())+")")
		}
	}
	return strings.Join(parts, ", ")
}

// tablesIn describes each table that the plan writes directly to an output.
func (d *Description) tablesIn(place string) (tables []string) {
	for i := range d.Operators {
		if o := &d.Operators[i]; o.Role == prop.Sink && d.place(o) == place && len(o.Inputs) > 0 {
			if updates := find(d.Operators, o.Inputs[0]); updates != nil && updates.Emits == prop.Updates && d.rowsOf(updates.senders()) != "" {
				tables = append(tables, d.rowsOf(updates.senders()))
			}
		}
	}
	return tables
}

// tablesBefore describes each table whose updates reach an output, either directly or through stream operators.
func (d *Description) tablesBefore(place string) (tables []string) {
	endsStream := func(o *ManifestOperator) bool { return o.Emits == prop.Updates || o.hasState() }
	for _, o := range d.sendersUntil(namesOf(d.sinksOf(place)), endsStream) {
		if o.Emits == prop.Updates {
			tables = append(tables, d.rowsOf(o.senders()))
		}
	}
	return tables
}

// lacks reports whether other contains an item that list doesn't.
func lacks[T comparable](list, other []T) bool {
	return slices.ContainsFunc(other, func(item T) bool { return !slices.Contains(list, item) })
}

// overlaps reports whether two lists have an item in common.
func overlaps[T comparable](list, other []T) bool {
	return slices.ContainsFunc(list, func(item T) bool { return slices.Contains(other, item) })
}

// writersOf returns the operators whose records change o's store, grouped by input. For a store that processors
// share, the result is a single group.
func (d *Description) writersOf(o *ManifestOperator) (parts [][]string) {
	if o.Role != prop.Store {
		for _, sender := range o.senders() {
			parts = append(parts, []string{sender})
		}
		return parts
	}
	var all []string
	for _, user := range d.users(o.Name) {
		all = append(all, user.senders()...)
	}
	return [][]string{all}
}

// feedsOf describes each of a store's inputs.
func (d *Description) feedsOf(store *ManifestStore) (feeds []feed) {
	if o := find(d.Operators, store.Operator); o != nil && o.Store == store.Name {
		for _, writers := range d.writersOf(o) {
			feeds = append(feeds, d.feedOf(writers...))
		}
	}
	return feeds
}

// raisesVersion reports whether a program converts some stored values to a later version.
func raisesVersion(was, now []plan.StoredType) bool {
	return slices.ContainsFunc(now, func(t plan.StoredType) bool {
		return slices.ContainsFunc(was, func(old plan.StoredType) bool { return old.Role == t.Role && old.Current().Number < t.Current().Number })
	})
}

// listOf returns a text such as "topics orders and returns".
func listOf(noun string, names []string) string {
	if len(names) != 1 {
		noun += "s"
	}
	return noun + " " + strings.Join(names, " and ")
}
