package topology_test

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// benchmarkWaiting measures an operator that needs a plan.Context. Calls run synchronously after every 200
// records. The input has a thousand keys and one record per millisecond.
func benchmarkWaiting(b *testing.B, name string, declare func(s *textStream) *textStream) {
	b.Run(name, func(b *testing.B) {
		top := topology.New()
		declare(top.From(in)).To(out)
		ctx := &benchContext{streamTime: -1}
		task := &waitingTask{Context: ctx}
		p, err := content(b, top).SubTopologies[0].New(task)
		if err != nil {
			b.Fatal(err)
		}
		records := make([]plan.Record, 1000)
		for i := range records {
			records[i] = rec(fmt.Sprintf("user-%06d", i*7919%1000), "GET /index.html", 0)
		}
		b.ReportAllocs()
		done := 0
		for b.Loop() {
			run := records[done%1000:][:200]
			for i := range run {
				run[i].Timestamp = int64(done + i)
			}
			_, err := p.Process(0, run)
			err = errors.Join(err, p.Punctuate(), task.finishCalls())
			done += len(run)
			if done%100_000 == 0 {
				err = errors.Join(err, p.Flush())
				ctx.commits++
			}
			if err != nil {
				b.Fatal(err)
			}
		}
		b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(done), "ns/record")
	})
}

// In the time range each key has one record, or ten.
func BenchmarkOperatorsDistinct(b *testing.B) {
	for name, within := range map[string]time.Duration{"unique": time.Second, "duplicates": 10 * time.Second} {
		benchmarkWaiting(b, name+"/windowed-Reduce", func(s *textStream) *textStream {
			first := s.GroupByKey().Window(topology.Tumbling(within).Grace(0)).Reduce("op", keepFirst, topology.OnWindowClose())
			return first.Stream().Map(func(k topology.WindowedKey[string], v string) (string, string) { return k.Key, v })
		})
		benchmarkWaiting(b, name+"/Distinct", func(s *textStream) *textStream { return s.Distinct("op", within) })
	}
}

// Each record finds its row at once. The cost of a record that waits is that of the store, see benchmarks/memory.
func BenchmarkOperatorsWaitingJoin(b *testing.B) {
	benchmarkWaiting(b, "found/JoinTable", func(s *textStream) *textStream {
		return s.JoinTable(s.ToTable("rows"), keepFirst)
	})
	benchmarkWaiting(b, "found/JoinTableWithin", func(s *textStream) *textStream {
		joined, _ := s.JoinTableWithin("op", s.ToTable("rows"), 500*ms, keepFirst)
		return joined
	})
}

// Each record reaches the processor twice.
func BenchmarkOperatorsProcessPair(b *testing.B) {
	copies := topology.NewOutput("copies", serde.String, serde.String)
	outputs := []topology.ProcessorOutput{copies}
	forward := func(c *topology.ProcessorContext, r *topology.Record[string, string]) error {
		return copies.ForwardRecord(c, r)
	}
	benchmarkWaiting(b, "Process", func(s *textStream) *textStream {
		return s.Merge(s).Process(topology.Processor[string, string]{Process: forward, Outputs: outputs}).Output(copies)
	})
	benchmarkWaiting(b, "ProcessPair", func(s *textStream) *textStream {
		return s.ProcessPair(s, topology.PairProcessor[string, string, string]{First: forward, Second: forward, Outputs: outputs}).Output(copies)
	})
}

// MapValues keeps nothing. LeftJoinStreams keeps each record until it has a result, as MapValuesAsync does.
func BenchmarkOperatorsAsync(b *testing.B) {
	benchmarkWaiting(b, "LeftJoinStreams", func(s *textStream) *textStream {
		none := s.Filter(func(string) bool { return false })
		return s.LeftJoin("op", none, topology.Within(200*ms).Grace(0), func(a, _ string, _ bool) string { return a })
	})
	benchmarkWaiting(b, "MapValues", func(s *textStream) *textStream { return s.MapValues(func(v string) string { return v }) })
	benchmarkWaiting(b, "MapValuesAsync", func(s *textStream) *textStream { return s.MapValuesAsync("op", echoCall) })
}
