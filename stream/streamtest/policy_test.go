package streamtest_test

import (
	"context"
	"fmt"
	"math"
	"testing"
	"time"

	"github.com/leatlog/leat/stream/streamtest"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

type mean struct{ Sum, N, Mean float64 }

func (m mean) add(v float64) mean {
	if v == 666 {
		panic("a number that nobody likes")
	}
	m.Sum += v
	m.N++
	m.Mean = m.Sum / m.N
	return m
}

// In every stateful operator, the policy drops only the record that panics or whose result can't be written. Other
// records in the same commit still count.
func TestPolicyCoversEveryOperator(t *testing.T) {
	minute := time.Minute
	merge := topology.Merger(func(a, b mean) mean { return mean{a.Sum + b.Sum, a.N + b.N, (a.Sum + b.Sum) / (a.N + b.N)} })
	windows := map[string]topology.Windows{
		"tumbling": topology.Tumbling(minute).Grace(0), "hopping": topology.Hopping(minute, minute/4).Grace(0), "sliding": topology.Sliding(minute).Grace(0), "session": topology.Session(minute).Grace(0),
	}
	in := topology.NewTopic("in", serde.String, serde.Float64)
	out := topology.NewTopic("out", serde.Bytes, serde.JSON[mean]())
	sum := func(s *topology.Stream[string, float64]) {
		toAny(s.GroupByKey().Aggregate("op", mean.add).Stream(), out)
	}
	builds := map[string]func(*topology.Topology, *topology.Stream[string, float64]){
		"keyed": func(_ *topology.Topology, s *topology.Stream[string, float64]) { sum(s) },
		"to-table": func(_ *topology.Topology, s *topology.Stream[string, float64]) {
			means := s.MapValues(func(v float64) mean { return mean{}.add(v) }, topology.Named("op-values"))
			toAny(means.ToTable("op").Stream(), out)
		},
		"async": func(_ *topology.Topology, s *topology.Stream[string, float64]) {
			sum(s.MapValuesAsync("op-values", func(_ context.Context, r *topology.Record[string, float64]) (float64, error) {
				return mean{}.add(r.Value).Sum, nil
			}))
		},
		"process-pair": func(top *topology.Topology, s *topology.Stream[string, float64]) {
			values := topology.NewOutput("values", serde.String, serde.Float64)
			sum(top.From(rowsTopic).ProcessPair(s, topology.PairProcessor[string, string, float64]{
				Outputs: []topology.ProcessorOutput{values},
				First:   func(*topology.ProcessorContext, *textRecord) error { return nil },
				Second: func(c *topology.ProcessorContext, r *topology.Record[string, float64]) error {
					return values.Forward(c, r.Key, mean{}.add(r.Value).Sum)
				},
			}, topology.Named("op-values")).Output(values).Repartition("values"))
		},
		"process": func(_ *topology.Topology, s *topology.Stream[string, float64]) {
			store := topology.NewKeyValueStore("means", serde.String, serde.JSON[mean]())
			means := s.ProcessValues(topology.ValuesProcessor[string, float64, mean]{
				Stores: []topology.ProcessorStore{store},
				Process: func(c *topology.ProcessorContext, r *topology.Record[string, float64], forward func(mean) error) error {
					m, _, err := store.Get(c, r.Key)
					if err != nil {
						return err
					}
					m = m.add(r.Value)
					if err := store.Put(c, r.Key, m); err != nil {
						return err
					}
					return forward(m)
				},
			}, topology.Named("op"))
			toAny(means, out)
		},
	}
	for name, w := range windows {
		builds[name] = func(_ *topology.Topology, s *topology.Stream[string, float64]) {
			var options []topology.WindowOption
			if name == "session" {
				options = append(options, merge)
			}
			toAny(s.GroupByKey().Window(w).Aggregate("op", mean.add, options...).Stream(), out)
		}
	}
	at := time.Date(2024, 3, 1, 12, 0, 30, 0, time.UTC)
	for name, declare := range builds {
		t.Run(name, func(t *testing.T) {
			top := topology.New(topology.OnError(topology.Skip()))
			declare(top, top.From(in))
			d := streamtest.New(t, top, streamtest.ManualCommit())
			numbers := d.Input(in)
			means := d.Output(out)
			for i, v := range []float64{1, math.NaN(), 2, 666, math.Inf(1), 3} {
				numbers.Send("a", v, at.Add(time.Duration(i)*time.Millisecond))
			}
			d.Commit()
			if dropped := d.Dropped("op", "error") + d.Dropped("op-values", "error"); dropped < 3 {
				t.Errorf("%d records were left out, want 3 or more", dropped)
			}
			want := mean{6, 3, 2}
			found := false
			if name == "to-table" {
				want = mean{3, 1, 3}
			}
			records := means.Read()
			for _, r := range records {
				found = found || r.Value == want
			}
			if !found {
				t.Errorf("no result is %v: %v", want, records)
			}
		})
	}
}

// toAny writes a stream whatever its keys are.
func toAny[K any](s *topology.Stream[K, mean], out topology.Topic[[]byte, mean]) {
	s.Map(func(k K, m mean) ([]byte, mean) { return fmt.Append(nil, k), m }).To(out)
}

// A record with the policy Retry runs again when the clock says so.
func TestRetryFollowsTheClock(t *testing.T) {
	in := topology.NewTopic("in", serde.String, serde.String)
	out := topology.NewTopic("out", serde.String, serde.String)
	calls := 0
	top := topology.New()
	top.From(in).PeekRecord(func(r *topology.Record[string, string]) error {
		if r.Value != "b" {
			return nil
		}
		calls++
		if calls < 4 {
			return fmt.Errorf("call %d failed", calls)
		}
		return nil
	}, topology.OnError(topology.Retry(3, time.Second).Then(topology.Skip())), topology.Named("call")).To(out)
	d := streamtest.New(t, top)
	texts := d.Input(in)
	got := d.Output(out)
	for _, v := range []string{"a", "b", "c"} {
		texts.Send("k", v, d.Now())
	}
	if n := len(got.Read()); n != 1 || calls != 1 {
		t.Fatalf("%d records came out after %d calls, want 1 and 1", n, calls)
	}
	d.Advance(999 * time.Millisecond)
	if calls != 1 {
		t.Errorf("%d calls before the pause is over", calls)
	}
	d.Advance(time.Millisecond)
	d.Advance(2 * time.Second) // the second pause is twice as long
	if n := len(got.Read()); n != 1 || calls != 3 || d.Dropped("call", "error") != 1 {
		t.Errorf("%d more records after %d calls, %d left out", n, calls, d.Dropped("call", "error"))
	}
}
