package lifecycle_test

import (
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/engine/checkpoint"
	"github.com/leatlog/leat/stream/internal/lifecycle/deploy"
	"github.com/leatlog/leat/stream/internal/manifest"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

type letters = *topology.Stream[string, string]

// manifestOf returns the manifest of a program that reads the topic in, and may read another one.
func manifestOf(t *testing.T, build func(s, other letters)) *manifest.Manifest {
	top := topology.New()
	other := top.From(topology.NewTopic("other", serde.String, serde.String))
	other.To(out)
	build(top.From(in), other)
	return manifest.New(plan.Open(get(top.Build())(t)), "shop", nil)
}

func countIn(s letters, name string, windows topology.Windows) letters {
	return s.GroupBy(name+"-groups", strings.ToUpper).Window(windows).Count(name, topology.OnWindowClose()).Stream().
		Map(func(k topology.WindowedKey[string], _ int64) (string, string) { return k.Key, k.Key })
}

func TestStoresThatNeedLostRecords(t *testing.T) {
	hours := topology.Tumbling(time.Hour).Grace(0)
	concat := func(a, b string) string { return a + b }
	for name, test := range map[string]struct {
		build                func(s, other letters)
		truncated, compacted string
	}{
		"table":            {func(s, _ letters) { s.MapValues(strings.ToUpper).ToTable("a") }, "a", ""},
		"re-keyed table":   {func(s, _ letters) { s.Map(swap).Repartition("r").ToTable("a") }, "a", "a"},
		"all-time count":   {func(s, _ letters) { s.GroupByKey().Count("a") }, "a", "a"},
		"windows":          {func(s, _ letters) { s.GroupByKey().Window(hours).Count("a") }, "", "a"},
		"count of rows":    {func(s, _ letters) { s.ToTable("a").GroupRows("b", swap).Count("c") }, "a b c", ""},
		"count of updates": {func(s, _ letters) { s.ToTable("a").Stream().GroupByKey().Count("b") }, "a b", "b"},
		"lookup": {func(s, other letters) {
			other.JoinTable(s.ToTable("a"), concat).GroupByKey().Window(hours).Count("b")
		}, "a b", "b"},
		"windows after sessions": {func(s, _ letters) {
			countIn(countIn(s, "a", topology.Session(time.Hour).Grace(0)), "b", hours).To(out)
		}, "b", "a b"},
	} {
		m := manifestOf(t, test.build)
		for loss, want := range map[deploy.Loss]string{{}: "", {Beginning: true}: test.truncated, {Compacted: true}: test.compacted} {
			var stores []string
			for _, gap := range deploy.Gaps(m, map[string]deploy.Loss{in.Name: loss}) {
				if gap.Store != "" {
					stores = append(stores, gap.Store)
				}
			}
			if got := strings.Join(stores, " "); got != want {
				t.Errorf("%s with %+v: got %q, want %q", name, loss, got, want)
			}
		}
	}
}

func swap(key, value string) (string, string) { return value, key }

func TestWindowsLeaveOutWhatUpstreamWindowsLack(t *testing.T) {
	m := manifestOf(t, func(s, other letters) {
		countIn(countIn(s, "minutes", topology.Tumbling(time.Minute).Grace(0)), "seconds", topology.Tumbling(time.Second).Grace(0)).To(out)
		countIn(other, "complete", topology.Tumbling(time.Minute).Grace(0)).To(out)
	})
	lost := map[string][]deploy.Truncation{in.Name: {{Gap: checkpoint.Gap{Kind: checkpoint.AtStart, Until: 70_000}}}}
	next := deploy.NewChange(&manifest.Manifest{}, m).Succeed(nil)
	next.LeaveOutTruncated(lost)
	want := map[string]int64{"minutes": 70_000, "seconds": 119_999}
	if got := deploy.Deployment(next.Manifest()).Began; !maps.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
