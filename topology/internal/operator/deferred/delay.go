package deferred

import (
	"time"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/topology/internal/graph"
	"github.com/leatlog/leat/topology/internal/run"
	"github.com/leatlog/leat/topology/internal/run/backlog"
	"github.com/leatlog/leat/topology/internal/run/timers"
)

// Delay holds each record until it is due. Entries in its [timers.Schedule] are identified by an 8-byte sequence
// number, so records that are due at the same time keep their order. Rows use the same format as a [backlog.Backlog].
//
//go:noinline
func Delay[K, V any](spec run.Input[K, V], until func(*run.Record[K, V]) time.Time) run.Compile {
	return func(i *run.Instance, n *graph.Node) any {
		next := run.Next[K, V](i, n)
		in := run.NewInlet(i, n, run.Erase(spec))
		s := timers.NewSchedule(i, n)
		s.Start(n, 0)
		s.OnFire = func(due int64, _, row []byte) error {
			var r run.Record[K, V]
			parsed, err := backlog.ParseRow(row)
			if err == nil {
				parsed.Record.Timestamp = due
				err = run.DecodeInto(&r, spec.Key, spec.Value, &parsed.Record)
			}
			if err != nil {
				return s.Broken(err)
			}
			if !n.ReadsClock {
				i.Stamp = i.Time.WithArrival(i.Stamp, &parsed.Stamp.Turn)
			}
			former := i.Resume(r.Headers)
			i.Stamp.Letter = parsed.Stamp.Letter
			err = next.Send(&r)
			i.Stamp.Letter = nil
			i.Trace = former
			return err
		}
		var row []byte
		var numbers timers.Sequence
		return run.Sink[K, V](func(r *run.Record[K, V]) error {
			due, err := run.TimestampOf(until(r))
			if err != nil {
				return in.Handle(err, r)
			}
			row, err = backlog.AppendRow(row[:0], n.Store.Name, in, &spec, r, 0)
			if err != nil {
				return in.Settle(err, r)
			}
			number, err := numbers.Take(s.Index)
			if err != nil {
				return err
			}
			return s.Add(s.Arm(due), timers.AppendNumber(nil, number), row)
		})
	}
}

// DelayOwner tells a rescale which key owns a row in the store of a [Delay].
func DelayOwner(key, row []byte) (plan.Owner, error) {
	if timers.IsSequenceKey(key) {
		return plan.Owner{All: true}, nil
	}
	return backlog.RowOwner(key, row)
}
