package run

import (
	"errors"
	"fmt"

	"github.com/leatlog/leat/internal/app/plan"
	"github.com/leatlog/leat/internal/app/prop"
	"github.com/leatlog/leat/topology/internal/graph"
)

// writeTopic returns the operator that writes to a topic. to is its index in plan.SubTopology.Sinks. stamps is nil
// unless it is a repartition topic.
//
//go:noinline
func writeTopic[K, V any](in *Inlet[K, V], to int, stamps *stamper) Sink[K, V] {
	key, value := make([]byte, 0, 64), make([]byte, 0, 256)
	ctx, out, appendValue := in.I.Ctx, new(plan.Record), in.Value.Append
	if stamps != nil {
		appendValue = ValueEncoder(in.I, stamps.node.Inputs[0], in.Value)
	}
	ids := plan.SchemaIDsOf(in.Key, in.Value)
	return func(r *Record[K, V]) error {
		var err error
		*out = plan.Record{Timestamp: r.Time.UnixMilli(), Headers: r.Headers}
		if ids != nil {
			out.Headers = ids.Without(r.Headers)
		}
		if !in.NoKey(r) {
			if key, err = in.Key.Append(key[:0], r.Key); err != nil {
				return in.Handle(Wrap("key", err), r)
			}
			out.Key = NotNil(key)
		}
		if !in.NoValue(r) {
			if value, err = appendValue(value[:0], r.Value); err != nil {
				return in.Handle(Wrap("value", err), r)
			}
			out.Value = NotNil(value)
		}
		if stamps != nil {
			stamps.add(out)
		}
		err = ctx.Emit(to, out)
		if err == nil || !errors.Is(err, plan.ErrRejected) {
			return err
		}
		if emitNow(in.site, to, out, err) {
			return nil
		}
		return in.Handle(err, r)
	}
}

// stamper adds the current stamp to the records for a repartition topic.
type stamper struct {
	i       *Instance
	node    *graph.Node
	headers []plan.Header
	value   []byte
}

func newStamper(i *Instance, n *graph.Node) *stamper {
	if n.Role != prop.Repartition {
		return nil
	}
	return &stamper{i: i, node: n}
}

// add adds the header if a reader needs it. Sorting needs the whole stamp, but windows only need to know that a record was
// out of order. A header of the user that looks like a stamp must not be the last one.
func (s *stamper) add(r *plan.Record) {
	stamp := s.i.Stamp
	if s.node.Stamped || s.node.Timed && !stamp.Created && stamp.Time != r.Timestamp || plan.HasTimeHeader(r.Headers) {
		s.value = plan.AppendStamp(s.value[:0], stamp, r.Timestamp)
		s.headers = append(append(s.headers[:0], r.Headers...), plan.Header{Key: plan.HeaderTime, Value: s.value})
		r.Headers = s.headers
	}
}

// emitNow writes a rejected result with the current time, and reports whether that worked. A result has the latest
// timestamp of its inputs. One input with a wrong clock must not prevent all later results of its key.
func emitNow(at *site, to int, out *plan.Record, rejected error) bool {
	ctx := at.I.Ctx
	now := ctx.WallTime()
	if !at.lags || out.Timestamp == now {
		return false
	}
	if out.Timestamp = now; ctx.Emit(to, out) != nil {
		return false
	}
	ctx.Warn(at.Operator, fmt.Errorf("the topic rejected the timestamp of a result, which was written with the current time: %w", rejected))
	return true
}
