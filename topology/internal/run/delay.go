package run

import (
	"encoding/binary"
	"time"

	"github.com/leatlog/leat/topology/internal/graph"
)

// Delay holds each record until a time. The id of an entry in its [schedule] is a sequence number (8), so records with the
// same time keep their order. The rows are those of a [Backlog].
//
//go:noinline
func Delay[K, V any](spec Input[K, V], wall bool, until func(*Record[K, V]) time.Time) Compile {
	return func(i *Instance, n *graph.Node) any {
		next, in, decode := Next[K, V](i, n), NewInlet(i, n, spec), decoder(spec.Key, spec.Value, nil, 0)
		s := newSchedule(i, n, wall)
		numbers := &sequence{schedule: s}
		i.Stateful = append(i.Stateful, numbers)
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
			return s.add(s.earliest(due), numbers.take(), row)
		})
	}
}

// sequence numbers the entries of a schedule, also across restarts. Its row has the next number.
type sequence struct {
	schedule     *schedule
	next, stored uint64
}

var sequenceKey = []byte{'s'}

func (q *sequence) take() []byte {
	q.next++
	return binary.BigEndian.AppendUint64(nil, q.next-1)
}

func (q *sequence) Open() error {
	row, _, err := q.schedule.store.Get(nil, sequenceKey)
	if len(row) == 8 {
		q.next = binary.BigEndian.Uint64(row)
	}
	q.stored = q.next
	return q.schedule.broken(err)
}

func (q *sequence) Punctuate() error { return nil }

func (q *sequence) Flush() error {
	if q.next == q.stored {
		return nil
	}
	q.stored = q.next
	return q.schedule.put(sequenceKey, binary.BigEndian.AppendUint64(nil, q.next))
}
