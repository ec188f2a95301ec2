package streamtest_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/leatlog/leat/stream/streamtest"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// forgetful is a serde that loses its numbers.
type forgetful struct{ serde.Serde[int64] }

func (forgetful) Decode([]byte) (int64, error) { return 0, nil }

func TestStatePassesItsSerde(t *testing.T) {
	in := topology.NewTopic("in", serde.String, serde.Int64)
	out := topology.NewTopic("out", serde.String, serde.Int64)
	add := func(sum, n int64) int64 { return sum + n }
	lossy := serde.Serde[int64](forgetful{serde.Int64})
	type numbers = *topology.Stream[string, int64]
	inWindows := func(w topology.Windows, options ...topology.WindowOption) func(numbers) numbers {
		return func(s numbers) numbers {
			sums := s.GroupByKey().Window(w).Aggregate("sums", add, append(options, topology.ValueSerde(lossy))...).Stream()
			return sums.Map(func(k topology.WindowedKey[string], n int64) (string, int64) { return k.Key, n })
		}
	}
	for name, sum := range map[string]func(numbers) numbers{
		"table": func(s numbers) numbers {
			return s.GroupByKey().Aggregate("sums", add, topology.ValueSerde(lossy)).Stream()
		},
		"tumbling": inWindows(topology.Tumbling(time.Hour)),
		"session":  inWindows(topology.Session(time.Hour), topology.Merger(add)),
	} {
		top := topology.New()
		sum(top.From(in)).To(out)
		d := streamtest.New(t, top)
		for range 3 {
			d.Input(in).Send("k", 1, d.Now())
		}
		if results := d.Output(out).Read(); results[len(results)-1].Value > 1 {
			t.Errorf("%s: the cache has hidden that the serde loses the sum", name)
		}
	}
}

func TestBuildRejectsStateThatJSONLoses(t *testing.T) {
	type lost struct{ n int }
	type values = *topology.Stream[string, lost]
	lossy := serde.JSON[lost]()
	for name, use := range map[string]func(values){
		"aggregate": func(s values) {
			s.GroupByKey().Aggregate("x", func(a, b lost) lost { return lost{a.n + b.n} }, topology.ValueSerde(lossy))
		},
		"key":   func(s values) { s.GroupBy("x", func(v lost) lost { return v }, topology.KeySerde(lossy)).Count("y") },
		"table": func(s values) { s.ToTable("x") },
		"topic": func(s values) { s.Repartition("x") },
	} {
		top := topology.New()
		use(top.From(topology.NewTopic("in", serde.String, lossy)))
		if _, err := top.Build(); !strings.Contains(fmt.Sprint(err), "lost.n is not exported") {
			t.Errorf("%s: got %v", name, err)
		}
	}
	top := topology.New() // without state, nothing is decoded again
	top.From(topology.NewTopic("in", serde.String, lossy)).To(topology.NewTopic("out", serde.String, lossy))
	streamtest.New(t, top)
}
