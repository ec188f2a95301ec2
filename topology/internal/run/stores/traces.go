package stores

import (
	"context"

	"github.com/leatlog/leat/internal/plan"
)

// A cache emits a single update for all the records that changed an entry since the last flush. The update continues
// the trace of the last traced record. If other records were traced too, it gets a span that links to them, so that a
// trace viewer can follow them as well.

// maxLinks limits the earlier spans that an entry remembers. A hot key can have thousands.
const maxLinks = 16

// noteTrace records that the current record has changed an entry.
func (c *cache) noteTrace(e *Entry) {
	if c.traces == nil {
		c.traces = map[*Entry][]plan.TraceContext{}
	}
	traces := c.traces[e]
	if n := len(traces); n > maxLinks || (n > 0 && traces[n-1] == *c.I.Trace) {
		traces = traces[:n-1]
	}
	c.traces[e] = append(traces, *c.I.Trace)
}

// emitTraced calls emit with the entry's trace as the current trace. A full cache is flushed in the middle of a
// record, and that record's trace is unrelated to the other entries.
func (c *cache) emitTraced(e *Entry, emit func(*Entry) error) (err error) {
	i := c.I
	traces := c.traces[e]
	defer func(former *plan.TraceContext) { i.Trace = former }(i.Trace)
	switch last := len(traces) - 1; last {
	case -1:
		i.Trace = nil
	case 0:
		i.Trace = &traces[0]
	default:
		_, trace, end := i.Tracer.Start(context.Background(), plan.Step{
			Kind: plan.UpdateStep, Parent: traces[last], Links: traces[:last], App: i.Ctx.App(), Operator: c.Operator,
		})
		i.Trace = &trace
		defer func() { end(err) }()
	}
	return emit(e)
}
