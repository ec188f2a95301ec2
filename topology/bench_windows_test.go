package topology_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/sketch"
)

func aggregateTopology[A any](f func(A, string) A) *topology.Topology {
	top := topology.New()
	top.From(in).GroupByKey().Aggregate("a", f)
	return top
}

// The first case of each group is the one to compare the others with. Sketches get 100 different values for each key.
// With "ttl-expiring", each record finds its row expired.
func BenchmarkWindowsAndExpiry(b *testing.B) {
	day := topology.Tumbling(24 * time.Hour).Grace(0)
	onClose := topology.OnWindowClose()
	for _, c := range []struct {
		name string
		keys int
		top  *topology.Topology
	}{
		{"count/plain", 1000, countTopology()},
		{"count/ttl", 1000, countTopology(topology.TTL(time.Hour))},
		{"count/wall-ttl", 1000, countTopology(topology.TTL(time.Hour), topology.WallClock(0))},
		{"count/ttl-expiring", 1000, countTopology(topology.TTL(ms))},
		{"windows/tumbling", 1000, countsIn(day, onClose)},
		{"windows/idle", 1000, countsIn(day, topology.OnWindowClose(), topology.WallClock(time.Minute))},
		{"windows/days", 1000, countsIn(topology.Days(time.UTC).Grace(0), onClose)},
		{"aggregate/sum", 100, aggregateTopology(func(sum int, v string) int { return sum + int(v[0]) })},
		{"aggregate/quantiles", 100, aggregateTopology(func(q sketch.Quantiles, v string) sketch.Quantiles { q.Add(float64(v[0])); return q })},
		{"aggregate/distinct", 100, aggregateTopology(func(d sketch.Distinct, v string) sketch.Distinct { d.Add(v); return d })},
		{"aggregate/top-k", 100, aggregateTopology(func(t sketch.TopK, v string) sketch.TopK { t.Add(v); return t })},
	} {
		b.Run(c.name, func(b *testing.B) {
			benchmarkOverTime(b, c.top, 100_000, func(i int) plan.Record {
				return rec(fmt.Sprintf("user-%06d", i*7919%c.keys), fmt.Sprintf("%c/index.html", i/c.keys%100), int64(i))
			})
		})
	}
}
