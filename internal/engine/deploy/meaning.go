package deploy

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/engine/prop"
)

// Two programs can have a store with the same name and the same types, and still mean different things by it. If a deploy swaps the
// two sides of a join of streams, each stored order is read as a payment. If it groups by country instead of city, the counts of
// Oslo and of Norway end up in one table. This file finds out from the operators of a manifest what feeds each part of a store.

// feed describes the records that reach one input of an operator.
type feed struct {
	// topics are the input topics from which they come.
	topics []string
	// tables are the stores from whose rows they are computed, or nil for a stream.
	tables []string
	// rows describes how these rows are filtered, mapped and joined on their way, see rowsOf.
	rows string
	// keys names the GroupBy that has chosen their keys, or is inputKeys or otherKeys. It is "" if they have several origins.
	keys string
}

const (
	inputKeys = "the keys of its input"
	otherKeys = "the keys that an operator such as SelectKey has chosen"
)

// senders returns the inputs whose records reach the operator. It only looks the others up.
func (o *ManifestOperator) senders() []string {
	if o.Lookups <= 0 || o.Lookups >= len(o.Inputs) { // a side output gets its records in another way
		return o.Inputs
	}
	return o.Inputs[:len(o.Inputs)-o.Lookups]
}

// receivers returns the operators that get the records of one.
func (m *Manifest) receivers(name string) (list []*ManifestOperator) {
	for i := range m.Operators {
		if o := &m.Operators[i]; slices.Contains(o.senders(), name) {
			list = append(list, o)
		}
	}
	return list
}

// walk returns the operators that it reaches from some first ones, including these. next returns the neighbors of an operator.
func (m *Manifest) walk(first []string, next func(*ManifestOperator) []string) (reached []*ManifestOperator) {
	for names := slices.Clone(first); len(names) > 0; names = names[1:] {
		if o := find(m.Operators, names[0]); o != nil && !slices.Contains(reached, o) {
			reached, names = append(reached, o), append(names, next(o)...)
		}
	}
	return reached
}

// behind returns an operator and all that its records reach.
func (m *Manifest) behind(name string) []*ManifestOperator {
	return m.reached(name, func(*ManifestOperator) bool { return false })
}

// reached is behind, without what lies behind the operators for which isLast is true.
func (m *Manifest) reached(name string, isLast func(*ManifestOperator) bool) []*ManifestOperator {
	return m.walk([]string{name}, func(o *ManifestOperator) (names []string) {
		if isLast(o) {
			return nil
		}
		for _, r := range m.receivers(o.Name) {
			names = append(names, r.Name)
		}
		return names
	})
}

// hasRows reports whether the store of the operator has the rows of the table that it emits.
func (o *ManifestOperator) hasRows() bool {
	return o.Emits == prop.Rows && o.Store != "" && o.Holds != prop.HoldsUpdates
}

// passesRows reports whether the operator emits a table that it computes from others, or their updates.
func (o *ManifestOperator) passesRows() bool {
	return !o.hasRows() && (o.Emits == prop.Rows || o.Emits == prop.MappedRows || o.Emits == prop.Updates)
}

// feedOf describes the results of some operators together.
func (m *Manifest) feedOf(names ...string) (f feed) {
	for _, o := range m.walk(names, (*ManifestOperator).senders) {
		if o.Role == prop.Source {
			f.topics = append(f.topics, o.Topic)
		}
	}
	for _, o := range m.walk(names, func(o *ManifestOperator) []string {
		if (o.passesRows() && o.Emits != prop.Updates) || o.Role == prop.Repartition {
			return o.senders()
		}
		return nil
	}) {
		if o.hasRows() {
			f.tables = append(f.tables, o.Store)
		}
	}
	var keys []string
	for _, o := range m.walk(names, func(o *ManifestOperator) []string {
		if o.ChangesKey() {
			return nil
		}
		return o.senders()
	}) {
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
		f.rows = m.rowsOf(names)
	}
	return f
}

// rowsOf describes the tables that some operators emit, as in "left-join-tables(customers, filter-table(cities))". It leaves out the
// operators that do not change rows, and has "" for a stream and for windows.
func (m *Manifest) rowsOf(names []string) string {
	var parts []string
	for _, name := range names {
		switch o := find(m.Operators, name); {
		case o == nil:
		case o.hasRows() && o.Past != prop.InWindows:
			parts = append(parts, cmp.Or(o.CopyOf, o.Store))
		case o.Role == prop.Repartition, o.Holds == prop.HoldsUpdates:
			parts = append(parts, m.rowsOf(o.senders()))
		case o.passesRows() && o.Emits != prop.Updates && m.rowsOf(o.senders()) != "":
			parts = append(parts, o.KindLabel+"("+m.rowsOf(o.senders())+")")
		}
	}
	return strings.Join(parts, ", ")
}

// tablesIn returns the result of rowsOf for each table that the plan writes to an output.
func (m *Manifest) tablesIn(place string) (tables []string) {
	for i := range m.Operators {
		if o := &m.Operators[i]; o.Role == prop.Sink && m.place(o) == place && len(o.Inputs) > 0 {
			if updates := find(m.Operators, o.Inputs[0]); updates != nil && updates.Emits == prop.Updates && m.rowsOf(updates.senders()) != "" {
				tables = append(tables, m.rowsOf(updates.senders()))
			}
		}
	}
	return tables
}

// tablesBefore is tablesIn, but also has the tables whose updates pass operators of a stream on their way to the output.
func (m *Manifest) tablesBefore(place string) (tables []string) {
	for i := range m.Operators {
		if sink := &m.Operators[i]; sink.Role == prop.Sink && m.place(sink) == place {
			for _, o := range m.walk(sink.senders(), func(o *ManifestOperator) []string {
				if o.Emits == prop.Updates || (o.Store != "" && !o.onlyHolds()) {
					return nil
				}
				return o.senders()
			}) {
				if o.Emits == prop.Updates {
					tables = append(tables, m.rowsOf(o.senders()))
				}
			}
		}
	}
	return tables
}

// lacks reports whether a list lacks an item of another one.
func lacks(list, other []string) bool {
	return slices.ContainsFunc(other, func(item string) bool { return !slices.Contains(list, item) })
}

// writersOf returns the operators whose records change the store of one, for each part of the store. The store of processors has one
// part, which they all write.
func (m *Manifest) writersOf(o *ManifestOperator) (parts [][]string) {
	if o.Role != prop.Store {
		for _, sender := range o.senders() {
			parts = append(parts, []string{sender})
		}
		return parts
	}
	var all []string
	for _, user := range m.Operators {
		if slices.Contains(user.Inputs, o.Name) {
			all = append(all, user.senders()...)
		}
	}
	return [][]string{all}
}

// feedsOf returns the feed of each part of a store.
func (m *Manifest) feedsOf(store *ManifestStore) (feeds []feed) {
	if o := find(m.Operators, store.Operator); o != nil && o.Store == store.Name {
		for _, writers := range m.writersOf(o) {
			feeds = append(feeds, m.feedOf(writers...))
		}
	}
	return feeds
}

// migrates reports whether a program converts some stored values to a later version.
func migrates(was, now []plan.StoredType) bool {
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
