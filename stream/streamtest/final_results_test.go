package streamtest_test

import (
	"testing"
	"time"

	"github.com/leatlog/leat/stream/streamtest"
	"github.com/leatlog/leat/topology"
)

func TestFinalResultsHaveNoTombstones(t *testing.T) {
	type key = topology.WindowedKey[string]
	// Each step removes the row whose value names that step.
	nilIf := func(step string) func(string) *string {
		return func(v string) *string {
			if v == step {
				return nil
			}
			return &v
		}
	}
	for _, windows := range []topology.Windows{
		topology.Tumbling(time.Minute).Grace(0), topology.Hopping(time.Minute, 10*time.Second).Grace(0), topology.Days(time.UTC).Grace(0),
		topology.Session(time.Minute).Grace(0), topology.Sliding(time.Minute).Grace(0),
	} {
		t.Run(windows.String(), func(t *testing.T) {
			results := 0
			top := topology.New()
			top.From(lines).GroupByKey().Window(windows).
				Reduce("last", func(_, v string) string { return v }, topology.OnWindowClose()).
				MapRows(func(_ key, v string) (string, bool) { return v, v != "MapRows" }).
				Filter(func(v string) bool { return v != "Filter" }).
				MapValues(nilIf("MapValues")).
				Stream().
				PeekRecord(func(r *topology.Record[key, *string]) error {
					results++
					if r.Key.Key != "kept" {
						t.Errorf("got a record for the row that %s has removed", r.Key.Key)
					}
					return nil
				})
			in := streamtest.New(t, top).Input(lines)
			for _, v := range []string{"MapRows", "Filter", "MapValues", "kept"} {
				in.Send(v, v, at(1))
			}
			in.Send("later", "", epoch.Add(48*time.Hour))
			if results == 0 {
				t.Error("the row that passes all steps is missing")
			}
		})
	}
}
