package timecase

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// stage turns events into events, so any operator can follow it.
type stage struct {
	build func(*stream) *stream
	batch func([]Event) []Event
}

func unchanged(events []Event) []Event { return events }

var stages = map[string]stage{
	"another key": {func(s *stream) *stream {
		return s.SelectKey(func(value string) string { return value }).Repartition("by-value")
	}, unchanged},
	"calls": {func(s *stream) *stream {
		return s.MapValuesAsync("calls", func(_ context.Context, r *record) (string, error) { return r.Value, nil })
	}, unchanged},
	"delay": {func(s *stream) *stream {
		return s.Delay("delayed", func(r *record) time.Time { return r.Time.Add(25 * ms) })
	}, func(events []Event) (out []Event) {
		for _, e := range events {
			e.At = max(e.At+25, e.Reached)
			e.Reached = e.At
			out = append(out, e)
		}
		return inOrder(out)
	}},
	"distinct": {func(s *stream) *stream { return s.Distinct("seen", 30*ms) }, func(events []Event) (out []Event) {
		until := map[string]int64{}
		for _, e := range events {
			if e.Reached >= until[e.Key] {
				out, until[e.Key] = append(out, e), e.Reached+30
			}
		}
		return out
	}},
	"numbers": {number, func(events []Event) (out []Event) {
		counts := map[string]int{}
		for _, e := range events {
			counts[e.Key]++
			e.Value = fmt.Sprint(e.Value, "#", counts[e.Key])
			out = append(out, e)
		}
		return out
	}},
}

// number numbers the events of each key.
func number(s *stream) *stream {
	counts := topology.NewKeyValueStore("numbers", serde.String, serde.Int64).SameKeys()
	return s.InOrder().ProcessValues(topology.ValuesProcessor[string, string, string]{
		Stores: []topology.ProcessorStore{counts},
		Process: func(c *topology.ProcessorContext, r *record, forward func(string) error) error {
			n, _, err := counts.Get(c, r.Key)
			return errors.Join(err, counts.Put(c, r.Key, n+1), forward(fmt.Sprint(r.Value, "#", n+1)))
		},
	})
}
