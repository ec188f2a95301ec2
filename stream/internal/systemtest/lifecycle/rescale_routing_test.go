package lifecycle_test

import (
	"strings"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/sealed"
	"github.com/leatlog/leat/state"
	"github.com/leatlog/leat/stream/streamtest"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/rollup"
	"github.com/leatlog/leat/topology/serde"
)

var input = topology.NewTopic("in", serde.String, serde.String)

// using adds a processor that has a store.
func using(s *text, store topology.ProcessorStore) {
	s.Process(topology.Processor[string, string]{Stores: []topology.ProcessorStore{store}, Process: func(*topology.ProcessorContext, *record) error { return nil }})
}

func TestWhatStoresDeclare(t *testing.T) {
	builder := sealed.Open(topology.New())
	unrouted, _ := builder.NewEncodedStore(state.Spec{Name: "s"})
	routed, rows := builder.NewEncodedStore(state.Spec{Name: "s"})
	rows.SetRouting(serde.String.Name(), func(k []byte) []byte { return k[1:] })
	for _, test := range []struct {
		add func(*text)
		// want is a part of the refusal, or the owner of the row.
		row, want string
	}{
		{func(s *text) { s.ToTable("s", topology.Permanent("facts")) }, "", "it is permanent"},
		{func(s *text) { using(s, unrouted) }, "", "its operator does not declare"},
		{func(s *text) {
			rule := rollup.Rule{Name: "r", Match: "x", By: []string{}, Every: []time.Duration{time.Minute}, Outputs: []rollup.Output{rollup.Sum}}
			rollup.Aggregate(s.MapValues(func(string) rollup.Batch { return rollup.Batch{} }), "s", rollup.Config{Rules: []rollup.Rule{rule}})
		}, "", "the topic's only reader"},
		{func(s *text) { using(s, routed) }, "xann", "owner ann."},
		{func(s *text) { using(s, topology.NewKeyValueStore("s", serde.Int64, serde.Int64).SameKeys()) }, "", "its keys are encoded as int64"},
		{func(s *text) {
			s.SelectKey(strings.ToUpper).Delay("s", func(r *record) time.Time { return r.Time })
		}, "", "changes the keys before it"},
		{func(s *text) {
			s.GroupByKey().Window(topology.Session(time.Hour)).Count("n").Stream().ToTable("s")
		}, "ann" + "end     " + "start   ", "owner ann."},
		{func(s *text) {
			s.ToTable("table").GroupRows("s", func(k, v string) (string, string) { return v, k }).Count("n")
		}, "ann", "owner ann."},
	} {
		top := topology.New()
		test.add(top.From(input))
		built, err := top.Build()
		if err != nil {
			t.Fatal(err)
		}
		sub := &plan.Open(built).SubTopologies[0]
		routing := sub.RoutingOf(sub.Stores[len(sub.Stores)-1])
		got := routing.Refusal
		if routing.Owner != nil {
			owner, _ := routing.Owner([]byte(test.row), nil)
			got = "owner " + string(owner.Key) + "."
		}
		if !strings.Contains(got, test.want) {
			t.Errorf("got %q, want %q", got, test.want)
		}
	}
}

func TestSameKeysRejectsOtherKeys(t *testing.T) {
	rows := topology.NewKeyValueStore("rows", serde.String, serde.String).SameKeys()
	versions := topology.NewVersionedStore("versions", serde.String, serde.String, time.Hour).SameKeys()
	timers := topology.NewTimers("timers", serde.String, serde.String, func(*topology.ProcessorContext, *record) error { return nil }).SameKeys()
	top := topology.New()
	calls := 0
	top.From(input).Process(topology.Processor[string, string]{
		Stores: []topology.ProcessorStore{rows, versions, timers},
		Process: func(c *topology.ProcessorContext, r *record) error {
			calls++
			_, versionErr := versions.Put(c, r.Value, "", r.Time)
			for _, err := range []error{rows.Put(c, r.Value, ""), versionErr, timers.Set(c, r.Value, r.Time, "")} {
				if (err == nil) != (r.Key == r.Value) {
					t.Errorf("key %q in a record of %q: %v", r.Value, r.Key, err)
				}
			}
			return nil
		},
	})
	in := streamtest.New(t, top).Input(input)
	in.Send("ann", "ann", time.UnixMilli(1))
	in.Send("ann", "bob", time.UnixMilli(1))
	if calls < 2 {
		t.Errorf("the processor was called %d times", calls)
	}
}
