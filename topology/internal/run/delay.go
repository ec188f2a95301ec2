package run

import (
	"time"

	"github.com/leatlog/leat/topology/internal/graph"
)

// Delay holds each record until a time. The id of an entry in its [schedule] is a sequence number (8), so records with the
// same time keep their order. The rows are those of a [Backlog].
//
//go:noinline
func Delay[K, V any](spec Input[K, V], wall bool, until func(*Record[K, V]) time.Time) Compile {
	return func(i *Instance, n *graph.Node) any {
		next, in, decode := Next[K, V](i, n), NewInlet(i, n, spec), decoder(spec.Key, spec.Value)
		s := newSchedule(i, n, wall)
		s.fire = func(due int64, _, row []byte) error {
			var r Record[K, V]
			parsed, err := parseBacklogRow(row)
			if err == nil {
				parsed.record.Timestamp = due
				err = decode(&parsed.record, &r)
			}
			if err != nil {
				return s.broken(err)
			}
			return next.Send(&r)
		}
		var row []byte
		var numbers sequence
		return Sink[K, V](func(r *Record[K, V]) error {
			due, err := timestampOf(until(r))
			if err == nil {
				row, err = appendBacklogRow(row[:0], in, r, 0)
			}
			if err == nil {
				err = s.checkSize(row)
			}
			if err != nil {
				return in.Handle(err, r)
			}
			number, err := numbers.take(s.timeIndex)
			if err != nil {
				return err
			}
			return s.add(s.arm(due), appendNumber(nil, number), row)
		})
	}
}
