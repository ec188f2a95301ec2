package deploy

import (
	"fmt"
	"slices"

	"github.com/leatlog/leat/internal/plan/prop"
	"github.com/leatlog/leat/stream/internal/manifest"
)

// Suppose that a total follows a join. If the join becomes a left join, it can still emit an unmatched order until the watermark
// has passed that order's window. The total takes its records in time order, so even the matched orders now wait for the
// watermark, and with it for every partition that is quiet but not yet idle.

// delayedOutputs warns of each existing output whose results have to wait for the watermark in more operators than before.
func (c *comparison) delayedOutputs() {
	for _, sink := range c.new.Sinks() {
		was, now := waitingBefore(c.old, c.new.PlaceOf(sink)), waitingBefore(c.new, c.new.PlaceOf(sink))
		if c.existedBefore(sink) && len(now) > len(was) {
			added := slices.DeleteFunc(now, func(name string) bool { return slices.Contains(was, name) })
			c.add(Warning, sink.Name, "", fmt.Sprintf("the results in %s can be delayed, because they now wait for the watermark in %s: "+
				"a quiet input partition holds them back until it counts as idle", describeOutputs(c.new, sink), listOf("operator", added)),
				"to wait less, lower the input's topology.IdleTimeout, or give an aggregation whose order doesn't matter a Merger or AnyOrder")
		}
	}
}

// waitingBefore names the operators in which an output's results wait for the watermark. They either hold results until an
// event time, or need their input in order and follow an operator that emits by event time.
func waitingBefore(m *manifest.Manifest, place manifest.Place) (names []string) {
	emitsByEventTime := func(o *manifest.Operator) bool {
		expires := o.Time == prop.TaskTime && o.Clock == prop.NoClock
		return o.Final() || o.Time == prop.EventTimers || expires
	}
	for _, o := range m.Walk(manifest.NamesOf(m.SinksOf(place)), m.Dependencies) {
		holdsResults := emitsByEventTime(o) && o.Holds != prop.HoldsNothing
		if holdsResults || (o.Order == prop.TimeOrder && slices.ContainsFunc(m.Walk(o.Inputs, m.Dependencies), emitsByEventTime)) {
			names = append(names, o.Name)
		}
	}
	return names
}
