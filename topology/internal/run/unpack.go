package run

import (
	"errors"
	"reflect"
	"time"

	"github.com/leatlog/leat/topology/internal/graph"
)

// wholeRecord is the element index that a dead letter records if its source record held just one value. A later
// version of the program may unpack the same record into several values, and this index makes a redrive process all
// of them.
const wholeRecord = -1

// unpackValues makes the source read a topic whose records can each hold several values (see [plan.Unpacker]). The task
// still sees a single record, so no commit can fall between its values. All values share the first value's event time.
func (s *source) unpackValues(n *graph.Node, input *AnyInput) {
	var values reflect.Value // the []V from the most recently decoded record
	s.decoder.value = func(first AnyField, src []byte) (err error) {
		values, err = unpack(input, first, src)
		return err
	}

	// A record may unpack to no values. There is then nothing to pass to EventTime or MovesTime, so it must not advance
	// time.
	eventTime := s.decoder.eventTime
	movesTime := s.decoder.movesTime
	if movesTime != nil || eventTime != nil {
		s.decoder.movesTime = func(first AnyField) bool { return values.Len() > 0 && (movesTime == nil || movesTime(first)) }
	}
	if eventTime != nil {
		s.decoder.eventTime = func(first AnyField) time.Time {
			if values.Len() == 0 {
				return At(0)
			}
			return eventTime(first)
		}
	}

	element := s.I.Element(n)
	out := input.Records.newRecord()
	s.sendEach = func() error {
		if s.I.record.Value == nil || values.Len() == 1 {
			*element = wholeRecord
			return s.next.Send(s.record)
		}
		for j := range values.Len() {
			if s.I.Redrive.Skips(n.ID, j) {
				continue
			}
			*element = j
			input.Records.copy(out, s.record)
			input.Records.value.reflect(out).Set(values.Index(j))
			if err := s.next.Send(out); err != nil {
				return err
			}
		}
		return nil
	}
}

// unpack returns a record's values as a []V. It also copies the first value to first, or zeroes first if there is none.
func unpack(input *AnyInput, first AnyField, src []byte) (reflect.Value, error) {
	unpacked, err := input.value.unpack(src)
	values := reflect.ValueOf(unpacked)
	if values.Len() == 0 {
		input.value.clear(first)
	} else {
		input.Records.value.at(first).Set(values.Index(0))
	}
	return values, err
}

var errNoValue = errors.New("the reader leaves the record out")

// firstValue returns a function that decodes the value that gives a record its event time.
func firstValue(input *AnyInput) fieldDecoder {
	return func(first AnyField, src []byte) error {
		values, err := unpack(input, first, src)
		if err == nil && values.Len() == 0 {
			return errNoValue
		}
		return err
	}
}
