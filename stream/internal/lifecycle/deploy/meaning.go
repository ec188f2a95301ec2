package deploy

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/prop"
	"github.com/leatlog/leat/stream/internal/manifest"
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

// feedOf describes the combined output of the named operators.
func feedOf(m *manifest.Manifest, names ...string) (f feed) {
	f.topics = manifest.SourceTopics(m.Walk(names, (*manifest.Operator).Senders))
	endsRows := func(o *manifest.Operator) bool {
		return (!o.PassesRows() || o.Emits == prop.Updates) && o.Role != prop.Repartition
	}
	for _, o := range m.SendersUntil(names, endsRows) {
		if o.HasRows() {
			f.tables = append(f.tables, o.Store)
		}
	}
	var keys []string
	for _, o := range m.SendersUntil(names, (*manifest.Operator).ChangesKey) {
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
		f.rows = m.RowsOf(names)
	}
	return f
}

// tablesIn describes each table that the plan writes directly to an output.
func tablesIn(m *manifest.Manifest, place manifest.Place) (tables []string) {
	for i := range m.Operators {
		if o := &m.Operators[i]; o.Role == prop.Sink && m.PlaceOf(o) == place && len(o.Inputs) > 0 {
			if updates := m.Operator(o.Inputs[0]); updates != nil && updates.Emits == prop.Updates && m.RowsOf(updates.Senders()) != "" {
				tables = append(tables, m.RowsOf(updates.Senders()))
			}
		}
	}
	return tables
}

// feedsOf describes each of a store's inputs.
func feedsOf(m *manifest.Manifest, store *manifest.Store) (feeds []feed) {
	if o := m.Operator(store.Operator); o != nil && o.Store == store.Name {
		for _, writers := range m.WritersOf(o) {
			feeds = append(feeds, feedOf(m, writers...))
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
