package appsim

import (
	"testing"
	"time"
)

// BenchmarkCluster runs clusters one after the other, from seed 1 on.
func BenchmarkCluster(b *testing.B) {
	var simulated time.Duration
	b.ReportAllocs()
	for n := range b.N {
		result := Run(Config{Seed: 1 + uint64(n)})
		if len(result.Violations) > 0 {
			b.Fatal(result.Violations[0])
		}
		simulated += result.Simulated
	}
	b.ReportMetric(b.Elapsed().Seconds()/simulated.Hours(), "s/cluster-hour")
}
