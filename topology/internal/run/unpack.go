package run

import (
	"errors"
	"time"

	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/topology/internal/graph"
)

// wholeRecord is the element index that a dead letter records if its source record held just one value. A later
// version of the program may unpack the same record into several values, and this index makes a redrive process all
// of them.
const wholeRecord = -1

// readUnpacked reads a topic whose records can each hold several values (see [plan.Unpacker]). The task still sees a
// single record, so no commit can fall between its values. All values share the first value's event time.
//
//go:noinline
func readUnpacked[K, V any](s *source, n *graph.Node, keys Serde[K], unpacker plan.Unpacker[V], eventTime func(V) time.Time) sourceFuncs {
	var values []V // from the most recently decoded record
	unpack := func(src []byte) (first V, err error) {
		values, err = unpacker.Unpack(src)
		if len(values) > 0 {
			first = values[0]
		}
		return first, err
	}

	// A record may unpack to no values. There is then nothing to pass to EventTime or MovesTime, so it must not advance
	// time.
	if movesTime, _ := s.movesTime.(func(V) bool); movesTime != nil || eventTime != nil {
		s.movesTime = func(first V) bool { return len(values) > 0 && (movesTime == nil || movesTime(first)) }
	}
	var timeOfFirst func(V) time.Time
	if eventTime != nil {
		timeOfFirst = func(first V) time.Time {
			if len(values) == 0 {
				return At(0)
			}
			return eventTime(first)
		}
	}

	next := Next[K, V](s.I, n)
	element := s.I.Element(n)
	out := new(Record[K, V])
	sendEach := func(r *Record[K, V]) error {
		if s.I.record.Value == nil || len(values) == 1 {
			*element = wholeRecord
			return next.Send(r)
		}
		for j, value := range values {
			if s.I.Redrive.Skips(n.ID, j) {
				continue
			}
			*element = j
			*out = *r
			out.Value = value
			if err := next.Send(out); err != nil {
				return err
			}
		}
		return nil
	}
	return readTopic(s, recordDecoder(decodeFunc(keys, s.blockSize), unpack, timeOfFirst), &Outlet[K, V]{To: sendEach})
}

// firstValue decodes the value that gives a record its event time.
type firstValue[V any] struct {
	Serde[V]
	unpacker plan.Unpacker[V]
}

var errNoValue = errors.New("the reader leaves the record out")

func (s firstValue[V]) Decode(src []byte) (first V, err error) {
	values, err := s.unpacker.Unpack(src)
	if err != nil {
		return first, err
	}
	if len(values) == 0 {
		return first, errNoValue
	}
	return values[0], nil
}
