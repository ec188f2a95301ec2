package topology_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/testenv/baretask"
	"github.com/leatlog/leat/state"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// benchContext is a task that discards its output.
type benchContext struct {
	baretask.Context

	stores     map[string]plan.Store
	commits    int64
	streamTime int64
	emitted    int
	late       int
}

func (c *benchContext) Task() plan.TaskID              { return plan.TaskID{} }
func (c *benchContext) TopicName(int) string           { return "in" }
func (*benchContext) Global(topic string) state.Reader { panic("no global table of " + topic) }

func (c *benchContext) Emit(int, *plan.Record) error           { c.emitted++; return nil }
func (c *benchContext) App() string                            { return "app" }
func (c *benchContext) Tasks() int32                           { return 1 }
func (c *benchContext) StreamTime() int64                      { return c.streamTime }
func (c *benchContext) Commits() int64                         { return c.commits }
func (c *benchContext) WallTime() int64                        { return 0 }
func (c *benchContext) Clock() plan.Clock                      { return plan.Clock{} }
func (c *benchContext) WakeAt(int64)                           {}
func (c *benchContext) AwaitClock(int64)                       {}
func (c *benchContext) Changed()                               {}
func (c *benchContext) CacheBytes() int                        { return 64 << 20 }
func (c *benchContext) Dropped(string, plan.DropReason, error) { c.late++ }

func (c *benchContext) Store(name string) plan.Store {
	if c.stores == nil {
		c.stores = map[string]plan.Store{}
	}
	if c.stores[name] == nil {
		c.stores[name] = newFakeStore()
	}
	return c.stores[name]
}

func (c *benchContext) Reads(int) bool               { return true }
func (c *benchContext) Watermark(int) plan.Watermark { return plan.Watermark{Time: c.streamTime} }

// Advance implements plan.Context. All sources share one time, as if they were one partition.
func (c *benchContext) Advance(r *plan.Record, eventTime int64) plan.Stamp {
	c.streamTime = max(c.streamTime, eventTime)
	return plan.Stamp{Turn: plan.Turn{Time: c.streamTime, Offset: r.Offset}}
}

func (c *benchContext) Approach(_ *plan.Record, eventTime int64) plan.Turn {
	return plan.Turn{Time: max(c.streamTime, eventTime)}
}

func (c *benchContext) Passed(int64)        {}
func (c *benchContext) Marks(n int) []int64 { return slices.Repeat([]int64{plan.NoTime}, n) }

func (c *benchContext) Latest() plan.Turn { return plan.Turn{Time: plan.NoTime} }

// benchmark processes records in runs of 1000, with a flush after every 100 runs, and reports the
// cost of a record.
func benchmark(b *testing.B, top *topology.Topology, record func(i int) plan.Record) {
	benchmarkOverTime(b, top, 0, record)
}

// benchmarkOverTime measures the cost per record, advancing the records' timestamps by shift each time they are
// reused.
func benchmarkOverTime(b *testing.B, top *topology.Topology, shift int64, record func(i int) plan.Record) {
	ctx := &benchContext{streamTime: -1}
	processor, err := content(b, top).SubTopologies[0].New(ctx)
	if err != nil {
		b.Fatal(err)
	}
	const run, keep = 1000, 100
	runs := make([][]plan.Record, keep)
	for i := range runs {
		for j := range run {
			runs[i] = append(runs[i], record(i*run+j))
		}
	}
	b.ReportAllocs()
	records := 0
	for i := 0; b.Loop(); i++ {
		if shift > 0 && i%keep == 0 {
			b.StopTimer()
			for _, r := range runs {
				for j := range r {
					r[j].Timestamp += shift
				}
			}
			b.StartTimer()
		}
		if _, err := processor.Process(0, runs[i%keep]); err != nil {
			b.Fatal(err)
		}
		if err := processor.Punctuate(); err != nil {
			b.Fatal(err)
		}
		if i%keep == keep-1 {
			if err := processor.Flush(); err != nil {
				b.Fatal(err)
			}
			ctx.commits++
		}
		records += run
	}
	if ctx.late > 0 {
		b.Fatalf("%d records dropped", ctx.late)
	}
	b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(records), "ns/record")
}

func BenchmarkStateless(b *testing.B) {
	text := func(i int) plan.Record { return rec(fmt.Sprintf("user-%04d", i%1000), "GET /index.html", int64(i)) }
	b.Run("strings", func(b *testing.B) {
		top := topology.New()
		s := top.From(in).Filter(func(v string) bool { return v[0] == 'G' })
		s.MapValues(func(v string) string { return v[4:] }).To(out)
		benchmark(b, top, text)
	})
	b.Run("json", func(b *testing.B) {
		top := topology.New()
		s := top.From(parcelTopic).Filter(func(p parcel) bool { return p.Weight > 0 })
		s.MapValues(func(p parcel) parcel { p.Weight++; return p }).To(topology.NewTopic("out", parcelTopic.Key, parcelTopic.Value))
		benchmark(b, top, func(i int) plan.Record { return rec("user", reencoded, int64(i)) })
	})
	b.Run("int64", func(b *testing.B) {
		top := topology.New()
		numbers := topology.NewTopic("numbers", serde.Int64, serde.Int64)
		s := top.From(numbers).Filter(func(v int64) bool { return v >= 0 })
		s.MapValues(func(v int64) int64 { return v + 1 }).To(topology.NewTopic("out", serde.Int64, serde.Int64))
		benchmark(b, top, func(i int) plan.Record {
			return rec("\x00\x00\x00\x00\x00\x00\x00\x05", "\x00\x00\x00\x00\x00\x00\x00\x05", int64(i))
		})
	})
}

func BenchmarkCount(b *testing.B) {
	for _, keys := range []int{1000, 50_000} {
		b.Run(fmt.Sprintf("keys=%d", keys), func(b *testing.B) {
			benchmark(b, countTopology(), func(i int) plan.Record {
				return rec(fmt.Sprintf("user-%06d", i*7919%keys), "GET /index.html", int64(i))
			})
		})
	}
	b.Run("int64-keys=1000", func(b *testing.B) {
		top := topology.New()
		numbers := topology.NewTopic("numbers", serde.Int64, serde.Int64)
		top.From(numbers).GroupByKey().Count("n").To(topology.NewTopic("out", serde.Int64, serde.Int64))
		benchmark(b, top, func(i int) plan.Record {
			key, _ := serde.Int64.Append(nil, int64(i*7919%1000))
			return plan.Record{Key: key, Value: key, Timestamp: int64(i)}
		})
	})
}

// A thousand keys in one open window.
func BenchmarkWindowedCount(b *testing.B) {
	record := func(i int) plan.Record {
		return rec(fmt.Sprintf("user-%06d", i*7919%1000), "GET /index.html", 60_000+int64(i%1000))
	}
	windows := topology.Tumbling(10 * time.Second).Grace(time.Second)
	b.Run("update", func(b *testing.B) {
		benchmark(b, windowTopology(windows, 10*time.Second), record)
	})
	b.Run("close", func(b *testing.B) {
		benchmark(b, windowTopology(windows, 10*time.Second, topology.OnWindowClose()), record)
	})
}

// There are a thousand keys. In "grow", each key has one session that grows with each record. In
// "merge", each third record joins two sessions. In "close", a session has four records and is
// emitted when it closes.
func BenchmarkSessionAggregate(b *testing.B) {
	sessions := func(w topology.Windows, opts ...topology.WindowOption) *topology.Topology {
		top := topology.New()
		opts = append(opts, topology.Merger(func(a, b int64) int64 { return a + b }))
		table := top.From(in).GroupByKey().Window(w).Aggregate("s",
			func(n int64, v string) int64 { return n + int64(len(v)) }, opts...)
		table.To(topology.NewTopic("out", serde.Session(serde.String), serde.Int64))
		return top
	}
	key := func(i int) string { return fmt.Sprintf("user-%06d", i%1000) }
	run := func(name string, top *topology.Topology, at func(round int) int) {
		b.Run(name, func(b *testing.B) {
			benchmarkOverTime(b, top, 10_000, func(i int) plan.Record {
				return rec(key(i), "GET /index.html", int64(at(i/1000)))
			})
		})
	}
	run("grow", sessions(topology.Session(time.Second).Grace(0)), func(round int) int { return 100 * round })
	run("merge", sessions(topology.Session(10*ms).Grace(10*time.Second)), func(round int) int {
		return 100*(round/3) + []int{0, 20, 10}[round%3]
	})
	run("close", sessions(topology.Session(10*ms).Grace(0), topology.OnWindowClose()), func(round int) int {
		return 100*(round/4) + round%4
	})
}

// A thousand keys have a record every 100 ms, in windows of half a second. Each record belongs to a
// dozen windows and opens two.
func BenchmarkSlidingCount(b *testing.B) {
	top := topology.New()
	table := top.From(in).GroupByKey().Window(topology.Sliding(500 * ms).Grace(0)).Count("s")
	table.To(topology.NewTopic("out", serde.Windowed(serde.String, 500*ms), serde.Int64))
	benchmarkOverTime(b, top, 10_000, func(i int) plan.Record {
		return rec(fmt.Sprintf("user-%06d", i%1000), "GET /index.html", int64(500+i/1000*100))
	})
}

// A thousand keys have a hundred records in each millisecond. Half of them find a partner.
func BenchmarkStreamStreamJoin(b *testing.B) {
	top := topology.New()
	s := top.From(in)
	odd := s.Filter(func(v string) bool { return v[0] == '1' })
	joined := s.Join("pairs", odd, topology.Within(5*ms).Grace(0), func(a, _ string) string { return a })
	joined.To(out)
	at := int64(0)
	benchmarkOverTime(b, top, 1000, func(i int) plan.Record {
		if i%100 == 0 {
			at++
		}
		return rec(fmt.Sprintf("user-%06d", i*7919%1000), fmt.Sprint(i%2, " GET /index.html"), at)
	})
}

// One record in a hundred updates the table of a thousand keys. All others look it up, in the order
// of their timestamps, so they find the latest value in the cache.
func BenchmarkVersionedJoin(b *testing.B) {
	for _, versioned := range []bool{false, true} {
		b.Run(fmt.Sprintf("versioned=%v", versioned), func(b *testing.B) {
			top := topology.New()
			s := top.From(in)
			updates := s.Filter(func(v string) bool { return v[0] == 'u' })
			var table *topology.Table[string, string]
			if versioned {
				table = updates.ToVersionedTable("t", time.Second)
			} else {
				table = updates.ToTable("t")
			}
			clicks := s.Filter(func(v string) bool { return v[0] != 'u' })
			joined := clicks.LeftJoinTable(table, func(v, _ string, _ bool) string { return v })
			joined.To(out)
			benchmarkOverTime(b, top, 100_000, func(i int) plan.Record {
				value := "GET /index.html"
				if i%100 == 0 {
					value = "user of that name"
				}
				return rec(fmt.Sprintf("user-%06d", i*7919/100%1000), value, int64(i))
			})
		})
	}
}

func (*benchContext) Interrupted() bool                 { return false }
func (*benchContext) Isolating() bool                   { return false }
func (*benchContext) RowSize(string, []byte) (int, int) { return 0, 0 }
