package inmemory

import (
	"fmt"
	"syscall"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// Ten keys have two records a second each, with a commit after each 100 records. Without a Merger, a record is added
// to each of its windows. The figures are for one record.
func BenchmarkLongWindows(b *testing.B) {
	const perMinute, perCommit = 1200, 100
	cpu := func() float64 {
		var usage syscall.Rusage
		if err := syscall.Getrusage(syscall.RUSAGE_SELF, &usage); err != nil {
			b.Fatal(err)
		}
		return float64(usage.Utime.Nano()+usage.Stime.Nano()) / 1e3
	}
	var calls int
	add := func(n int64, _ string) int64 { calls++; return n + 1 }
	plus := func(a, b int64) int64 { calls++; return a + b }
	for _, c := range []struct {
		windows topology.Windows
		// minutes is the length of the input without a Merger.
		minutes int
	}{
		{topology.Hopping(10*time.Second, time.Second).Grace(0), 120}, {topology.Hopping(time.Hour, time.Second).Grace(0), 2},
		{topology.Sliding(time.Second).Grace(0), 120}, {topology.Sliding(10 * time.Minute).Grace(0), 20},
	} {
		for _, merger := range []bool{false, true} {
			b.Run(fmt.Sprintf("%v/merger=%v", c.windows, merger), func(b *testing.B) {
				records := c.minutes * perMinute
				opts := []topology.WindowOption{topology.OnWindowClose()}
				if merger {
					records = 120 * perMinute
					opts = append(opts, topology.Merger(plus))
				}
				top := topology.New()
				top.From(topology.NewTopic("in", serde.String, serde.String)).GroupByKey().Window(c.windows).Aggregate("a", add, opts...)
				for b.Loop() {
					r, err := NewRun(top, 64<<20, nil)
					began := cpu()
					batch := make([]plan.Record, perCommit)
					calls = 0
					for i := 0; i < records && err == nil; i++ {
						batch[i%perCommit] = plan.Record{Key: []byte{'0' + byte(i%10)}, Value: []byte{}, Timestamp: 1e9 + int64(i*50)}
						if (i+1)%perCommit > 0 {
							continue
						}
						if err = r.Feed("in", batch); err == nil {
							err = r.Commit()
						}
					}
					if err != nil {
						b.Fatal(err)
					}
					b.ReportMetric((cpu()-began)/float64(records), "cpu-µs")
					b.ReportMetric(float64(calls)/float64(records), "calls")
					b.ReportMetric(float64(r.Changes)/float64(records), "changes")
					b.ReportMetric(float64(r.ChangedBytes)/float64(records), "changed-bytes")
				}
			})
		}
	}
}
