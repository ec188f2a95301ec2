package manifest

import (
	"cmp"
	"slices"
	"strings"

	"github.com/leatlog/leat/internal/plan/prop"
)

// DerivedFrom returns the operators from whose stores an operator's store is derived directly.
func (d *Description) DerivedFrom(o *Operator) []*Operator {
	if !o.KeepsRows() {
		return nil
	}
	upstream := d.SendersUntil(o.Senders(), func(in *Operator) bool {
		forwardsRows := in.Role == prop.Repartition || in.Role == prop.Grouping || (in.PassesRows() && in.Emits != prop.Updates)
		return in.KeepsRows() || !forwardsRows
	})
	return slices.DeleteFunc(upstream, func(in *Operator) bool { return !in.KeepsRows() })
}

// CanBeFilled reports whether an operator's store can be computed from other tables' current rows, without rereading
// the input. A total over windows can't, because it includes windows that have expired.
func (d *Description) CanBeFilled(o *Operator) bool {
	tables := d.DerivedFrom(o)
	forgetsRows := func(from *Operator) bool {
		return from.Past == prop.InWindows || (from.Emits == prop.Changes && !d.CanBeFilled(from))
	}
	isDerived := o.CopyOf != "" || len(tables) > 0
	return isDerived && !slices.ContainsFunc(tables, forgetsRows) && !d.Store(o.Store).IsVersioned()
}

// RowsOf describes the tables that the named operators emit, as in "left-join-tables(customers,
// filter-table(cities))". It omits operators that don't change rows, and returns "" for streams and windowed tables.
func (d *Description) RowsOf(names []string) string {
	var parts []string
	for _, name := range names {
		switch o := d.Operator(name); {
		case o == nil:
		case o.HasRows() && o.Past != prop.InWindows:
			parts = append(parts, cmp.Or(o.CopyOf, o.Store))
		case o.Role == prop.Repartition, o.Holds == prop.HoldsUpdates:
			parts = append(parts, d.RowsOf(o.Senders()))
		case o.PassesRows() && o.Emits != prop.Updates:
			if rows := d.RowsOf(o.Senders()); rows != "" {
				parts = append(parts, o.KindLabel+"("+rows+")")
			}
		}
	}
	return strings.Join(parts, ", ")
}

// TablesBefore describes each table whose updates reach an output, either directly or through stream operators.
func (d *Description) TablesBefore(place Place) (tables []string) {
	endsStream := func(o *Operator) bool { return o.Emits == prop.Updates || o.HasState() }
	for _, o := range d.SendersUntil(NamesOf(d.SinksOf(place)), endsStream) {
		if o.Emits == prop.Updates {
			tables = append(tables, d.RowsOf(o.Senders()))
		}
	}
	return tables
}

// StoreOutputs lists the sinks that a store's results reach without passing through another stateful operator.
type StoreOutputs struct {
	// Tables receive rows, perhaps filtered, mapped or joined with other tables. Streams receive events, which must
	// not be repeated.
	Tables, Streams []*Operator
}

// OutputsOf returns the sinks that receive the results of an operator's store.
func (d *Description) OutputsOf(store *Operator) (outputs StoreOutputs) {
	for _, sink := range d.Reached(store.Name, func(o *Operator) bool { return o != store && o.HasState() }) {
		switch {
		case sink.Role != prop.Sink:
		case store.updatesRows() && d.writesUpdates(sink):
			outputs.Tables = append(outputs.Tables, sink)
		default:
			outputs.Streams = append(outputs.Streams, sink)
		}
	}
	return outputs
}

// updatesRows reports whether an operator is a table whose rows can change after it has emitted them.
func (o *Operator) updatesRows() bool { return o.HasRows() && !o.Final() }

// writesUpdates reports whether a sink directly follows a table.
func (d *Description) writesUpdates(sink *Operator) bool {
	return slices.ContainsFunc(d.Named(sink.Inputs), func(o *Operator) bool { return o != nil && o.Emits == prop.Updates })
}

// SoleTable returns the store whose rows an output receives, or "" if there isn't exactly one.
func (d *Description) SoleTable(place Place) string {
	sinks := slices.DeleteFunc(d.SinksOf(place), func(sink *Operator) bool { return !d.writesUpdates(sink) })
	nearest := d.SendersUntil(NamesOf(sinks), func(o *Operator) bool { return o.Role != prop.Sink && o.HasState() })
	tables := slices.DeleteFunc(nearest, func(o *Operator) bool { return !o.updatesRows() })
	if len(tables) != 1 {
		return ""
	}
	return tables[0].Store
}

// TableOf returns the [Entry.Table] for one of the program's outputs.
func (d *Description) TableOf(place Place) string {
	if len(d.TablesBefore(place)) == 0 {
		return ""
	}
	return cmp.Or(d.SoleTable(place), MixedTables)
}
