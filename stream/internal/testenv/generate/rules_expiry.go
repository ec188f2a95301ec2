package generate

import (
	"slices"

	"github.com/leatlog/leat/stream/internal/testenv/model"
)

// This file predicts which rebuilds a changed time-to-live prevents.

func (g graph) expires(id int) bool { return g.steps[id].TTL > 0 && g.isTable(id) }

// HasExpiringTable reports whether the program has a table with a time-to-live.
func (c Case) HasExpiringTable() bool {
	g := graphOf(c.Program)
	return g.all(g.expires) != nil
}

// changesTTL reports whether the deploy gives an existing table another time-to-live.
func (o *oracle) changesTTL(id int) bool {
	return o.old.expires(id) && o.new.has(id) && o.old.steps[id].TTL != o.new.steps[id].TTL
}

// hasOtherDeadlines reports whether rows would expire at other times in a rebuild of some steps than they have in the app, and a
// kept table or an output would notice.
func (o *oracle) hasOtherDeadlines(rebuilt []int) bool {
	g := o.new
	return slices.ContainsFunc(where(reach(g.senders, rebuilt...), g.expires), func(table int) bool {
		if !slices.Contains(rebuilt, table) {
			return o.changesTTL(table) || slices.Contains(o.running.hadOtherTTL, table)
		}
		return o.changesTTL(table) && g.needsEachTimer(table, rebuilt)
	})
}

// needsEachTimer reports whether corrections can't make up for a timer of a rebuilt table or outer join that fires in only one of
// the rebuild and the app.
func (g graph) needsEachTimer(first int, rebuilt []int) bool {
	return slices.ContainsFunc(g.downstream(first), func(id int) bool {
		if !g.is(id, model.To) {
			return g.hasStore(id) && !slices.Contains(rebuilt, id)
		}
		isDirect := !overlap(g.tables(id), g.downstream(first))
		if isDirect && (g.is(first, model.JoinStreams) || g.isTableOutput(id)) {
			return false
		}
		return !g.isTable(g.inputs(id)[0])
	})
}

// recordTTLs sets [History.hadOtherTTL].
func (o *oracle) recordTTLs() {
	o.Next.hadOtherTTL = o.new.all(func(id int) bool {
		return !o.isReplaced(id) && (o.changesTTL(id) || slices.Contains(o.running.hadOtherTTL, id))
	})
}
