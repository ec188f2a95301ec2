package run

import (
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/topology/internal/graph"
)

// handover is what a [stamper] needs to pass time on to other apps, see [plan.Handover].
type handover struct {
	ctx   plan.HandoverContext
	sink  int
	lag   Lag
	order []byte
	// byTimestamp is set if readers may sort each key's records by timestamp.
	byTimestamp bool
}

// newHandover returns nil unless n is a sink that passes time on to other apps. Provisional results have no turn, so
// they get no handover either.
func newHandover(i *Instance, n *graph.Node) *handover {
	ctx, able := i.Ctx.(plan.HandoverContext)
	if _, provisional := i.Ctx.(plan.ProvisionalContext); !n.Handover || !able || provisional {
		return nil
	}
	h := &handover{ctx: ctx, sink: i.sinks[n.ID], lag: i.LagOf(n), byTimestamp: n.ByTimestamp}
	i.Time.lags[h.sink] = &h.lag
	return h
}

// handOver adds the handover header to r. The reading app doesn't know how much this app's operators lag, so the turn
// is converted to event time here.
func (s *stamper) handOver(r *plan.Record, stamp *plan.Stamp, step uint64) {
	if s.i.provisional {
		return
	}
	h := s.handover
	at := max(0, h.lag.At(stamp.Time)) // the turn's time, converted to event time
	h.order = plan.AppendStep(plan.AppendOrder(h.order[:0], &stamp.Turn, at), step)
	value := h.ctx.Promise(h.sink)
	value.Time = at
	value.Exempt = stamp.Origin == plan.Exempt
	value.Order = h.order
	value.Early = at < r.Timestamp && r.Timestamp <= stamp.Time
	value.InSequence = !h.byTimestamp
	s.headers, s.value = value.AppendHeaders(append(s.headers[:0], r.Headers...), s.value, r.Timestamp)
	r.Headers = s.headers
}
