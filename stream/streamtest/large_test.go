package streamtest_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream/internal/engine/checkpoint"
	"github.com/leatlog/leat/stream/internal/lifecycle/deploy"
	"github.com/leatlog/leat/stream/internal/manifest"
	"github.com/leatlog/leat/stream/streamtest"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

type textStream = topology.Stream[string, string]

// largeProgram builds a large program, step by step.
type largeProgram struct {
	*topology.Topology
	// s is the main stream, which is written to the topic "out" in the end.
	s     *textStream
	names int
}

func (l *largeProgram) name() string {
	l.names++
	return fmt.Sprint("n", l.names)
}

func textTopic(name string) topology.Topic[string, string] {
	return topology.NewTopic(name, serde.String, serde.String)
}

func (l *largeProgram) source(opts ...topology.SourceOption) *textStream {
	return l.From(textTopic(l.name()), opts...)
}

// diamond splits the main stream, changes one branch with f, and merges the branches again.
func (l *largeProgram) diamond(f func(*textStream) *textStream) {
	branches := l.s.Branch(func(v string) bool { return len(v)%2 == 0 })
	l.s = f(branches[0]).Merge(branches[1])
}

func (l *largeProgram) reduce(s *textStream) *textStream {
	return s.GroupByKey().Reduce(l.name(), keepLatter).Stream()
}

func (l *largeProgram) window(s *textStream) *textStream {
	return s.GroupByKey().Window(topology.Tumbling(time.Millisecond).Grace(0)).Reduce(l.name(), keepLatter, topology.OnWindowClose()).DropWindow()
}

func (l *largeProgram) call(s *textStream) *textStream {
	return s.MapValuesAsync(l.name(), func(_ context.Context, r *topology.Record[string, string]) (string, error) { return r.Value, nil })
}

func (l *largeProgram) lookUp(s *textStream, table *topology.Table[string, string]) *textStream {
	return s.LeftJoinTable(table, func(v, _ string, _ bool) string { return v }, topology.Named(l.name()))
}

func keepLatter(_, v string) string     { return v }
func trimmed(s *textStream) *textStream { return s.MapValues(strings.TrimSpace) }

func noneOf(s *textStream) *textStream { return s.Filter(func(string) bool { return false }) }

func repeated(step func(l *largeProgram)) func(l *largeProgram, n int) {
	return func(l *largeProgram, n int) {
		for range n {
			step(l)
		}
	}
}

// largeShapes add n steps to a program.
var largeShapes = map[string]func(l *largeProgram, n int){
	"chain":    repeated(func(l *largeProgram) { l.s = trimmed(l.s) }),
	"diamonds": repeated(func(l *largeProgram) { l.diamond(trimmed) }),
	"diamonds with outputs": repeated(func(l *largeProgram) {
		l.diamond(trimmed)
		l.s.To(textTopic(l.name()))
	}),
	"diamonds with state":        repeated(func(l *largeProgram) { l.diamond(l.reduce) }),
	"diamonds with windows":      repeated(func(l *largeProgram) { l.diamond(l.window) }),
	"diamonds with calls":        repeated(func(l *largeProgram) { l.diamond(l.call) }),
	"diamonds with repartitions": repeated(func(l *largeProgram) { l.diamond(func(s *textStream) *textStream { return s.Repartition(l.name()) }) }),
	"diamonds with waiting joins": func(l *largeProgram, n int) {
		table := l.source().ToTable(l.name())
		for i := range n {
			l.diamond(func(s *textStream) *textStream {
				joined, _ := s.JoinTableWithin(l.name(), table, time.Duration(i+1)*time.Millisecond, keepLatter)
				return joined
			})
		}
		l.s = l.window(l.s)
	},
	"diamonds after a window": func(l *largeProgram, n int) {
		l.s = l.window(l.s)
		repeated(func(l *largeProgram) { l.diamond(trimmed) })(l, n)
		l.s = l.reduce(l.s)
	},
	"diamonds after a partitioner": func(l *largeProgram, n int) {
		main := l.s
		l.s = l.source(topology.PartitionedBy(topology.SaramaHash))
		repeated(func(l *largeProgram) { l.diamond(trimmed) })(l, n)
		l.s = l.s.Merge(main)
	},
	"diamonds of windowed keys": func(l *largeProgram, n int) {
		s := l.s.GroupByKey().Window(topology.Tumbling(time.Second).Grace(0)).Reduce(l.name(), keepLatter).Stream()
		for range n {
			branches := s.Branch(func(v string) bool { return v == "" })
			s = branches[0].Merge(branches[1])
			s.To(topology.NewTopic(l.name(), serde.Windowed(serde.String, time.Second), serde.String))
		}
	},
	"chain of aggregations": repeated(func(l *largeProgram) { l.s = l.reduce(l.s) }),
	"chain of windows":      repeated(func(l *largeProgram) { l.s = l.window(l.s.Repartition(l.name())) }),
	"chain of repartitions": repeated(func(l *largeProgram) {
		l.s = l.s.GroupBy(l.name(), strings.ToLower).Reduce(l.name(), keepLatter).Stream()
	}),
	"chain of topics": repeated(func(l *largeProgram) {
		topic := textTopic(l.name())
		l.s.To(topic)
		l.s = l.From(topic)
	}),
	"chain of tables": func(l *largeProgram, n int) {
		table := l.s.ToTable(l.name())
		for range n {
			table = table.MapValues(strings.TrimSpace)
			table.To(textTopic(l.name()))
		}
	},
	"chain of lookups":           repeated(func(l *largeProgram) { l.s = l.lookUp(l.s, l.source().ToTable(l.name())) }),
	"chain of calls and lookups": repeated(func(l *largeProgram) { l.s = l.lookUp(l.call(l.s), l.source().ToTable(l.name())) }),
	"chain of stream joins": repeated(func(l *largeProgram) {
		l.s = l.s.LeftJoin(l.name(), noneOf(l.s), topology.Within(0).Grace(0), func(v, _ string, _ bool) string { return v })
	}),
	"chain of calls and cogroups": repeated(func(l *largeProgram) {
		l.s = l.call(l.s).GroupByKey().Cogroup(keepLatter).Cogroup(noneOf(l.s).GroupByKey(), keepLatter).Aggregate(l.name()).Stream().Repartition(l.name())
	}),
	"chain of copies": func(l *largeProgram, n int) {
		table := l.source().ToTable(l.name())
		for range n {
			l.s = l.lookUp(l.s.Repartition(l.name()), table)
		}
	},
	"fan-out":          repeated(func(l *largeProgram) { trimmed(l.s).To(textTopic(l.name())) }),
	"fan-out to state": repeated(func(l *largeProgram) { l.reduce(l.s).To(textTopic(l.name())) }),
	"fan-out to partitions": repeated(func(l *largeProgram) {
		l.s.GroupBy(l.name(), strings.ToLower).Reduce(l.name(), keepLatter).To(textTopic(l.name()))
	}),
	"fan-out and fan-in": func(l *largeProgram, n int) {
		var branches []*textStream
		for range n {
			branches = append(branches, l.reduce(l.s))
		}
		l.s = l.reduce(l.s.Merge(branches...))
	},
	"fan-in": func(l *largeProgram, n int) {
		var sources []*textStream
		for range n {
			sources = append(sources, l.source())
		}
		l.s = l.reduce(l.s.Merge(sources...))
	},
	"fan-in one by one": func(l *largeProgram, n int) {
		for range n {
			l.s = l.s.Merge(l.source())
		}
		l.s = l.reduce(l.s)
	},
	"fan-in of repartitions": func(l *largeProgram, n int) {
		var sources []*textStream
		for range n {
			sources = append(sources, l.source().Repartition(l.name()))
		}
		l.s = l.reduce(l.s.Merge(sources...))
	},
}

func buildLarge(shape string, n int) *topology.Topology {
	l := &largeProgram{Topology: topology.New(topology.OnError(topology.DeadLetter("failed")))}
	l.s = l.From(textTopic("in"))
	largeShapes[shape](l, n)
	l.s.To(textTopic("out"))
	return l.Topology
}

// A pass that follows every path would never finish. One that searches from every node allocates 16 times as often for a
// program that is 4 times as large.
func TestBuildTakesLinearWork(t *testing.T) {
	for shape := range largeShapes {
		t.Run(shape, func(t *testing.T) {
			work := func(steps int) float64 {
				top := buildLarge(shape, steps)
				return testing.AllocsPerRun(1, func() {
					if _, err := top.Build(); err != nil {
						t.Fatal(err)
					}
				})
			}
			if small, large := work(40), work(160); large > 5*small {
				t.Errorf("Build allocates %v times for 40 steps, and %v times for 160", small, large)
			}
		})
	}
}

// Each of these programs has at least 2^40 paths.
func TestLargeProgramsRun(t *testing.T) {
	slow.Extra(t)
	for shape, steps := range map[string]int{
		"diamonds": 300, "diamonds with outputs": 40, "diamonds with state": 40, "diamonds with calls": 40, "diamonds after a partitioner": 40,
	} {
		t.Run(shape, func(t *testing.T) {
			d := streamtest.New(t, buildLarge(shape, steps))
			d.Input(textTopic("in")).Send("key", "even", d.Now())
			d.Input(textTopic("in")).Send("key", "odd", d.Now())
			if got := d.Output(textTopic("out")).Read(); len(got) != 2 || got[0].Value != "even" || got[1].Value != "odd" {
				t.Errorf("the results are %v", got)
			}
		})
	}
	for _, shape := range []string{"diamonds with windows", "diamonds with waiting joins", "chain of stream joins", "chain of calls and cogroups"} {
		t.Run(shape, func(t *testing.T) { streamtest.New(t, buildLarge(shape, 40)) })
	}
}

func TestDefaultNamesAreAbbreviatedOnlyIfTheyCannotBeStored(t *testing.T) {
	slow.Extra(t)
	describe := func(steps int) string {
		text, err := buildLarge("chain", steps).Describe()
		if err != nil {
			t.Fatal(err)
		}
		return text
	}
	if !strings.Contains(describe(850), "in"+strings.Repeat(".map-values", 850)) {
		t.Error("a program whose description fits has lost its full names")
	}
	if size := len(describe(20_000)); size > 20_000*300 {
		t.Errorf("the description of 20,000 operators has %d bytes", size)
	}
}

// A deploy describes both programs, and follows their operators to compare them.
func TestLargeProgramsDeploy(t *testing.T) {
	slow.Extra(t)
	for _, shape := range []string{"diamonds with outputs", "chain of tables"} {
		t.Run(shape, func(t *testing.T) {
			d := streamtest.New(t, buildLarge(shape, 40))
			next := buildLarge(shape, 40)
			next.From(textTopic("added")).To(textTopic("added-out"))
			if err := d.Deploy(next); err != nil {
				t.Error(err)
			}
		})
	}
}

func TestLostRecordsAreFollowedThroughManyWindows(t *testing.T) {
	built, err := buildLarge("diamonds with windows", 40).Build()
	if err != nil {
		t.Fatal(err)
	}
	lost := map[string][]deploy.Truncation{"in": {{Gap: checkpoint.Gap{Kind: checkpoint.AtStart, Until: 1000}}}}
	if losses := deploy.AbandonedWindows(manifest.New(plan.Open(built), "app", nil), lost, nil); len(losses) != 40 {
		t.Errorf("%d of the 40 operators lose windows", len(losses))
	}
}
