package stream_test

import (
	"errors"
	"fmt"
	"maps"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/admin"
	"github.com/leatlog/leat/stream/report"
	"github.com/leatlog/leat/topology"
)

// refusal returns the text with which a program refuses to start.
func (c *cluster) refusal(p *topology.Plan, want string) string {
	c.t.Helper()
	err := c.start(p, nil).wait()
	if _, refused := errors.AsType[*report.PlanError](err); !refused || !strings.Contains(err.Error(), want) {
		c.t.Fatalf("the start has ended with %v, want a refusal with %q", err, want)
	}
	return err.Error()
}

// cities is an app with a table of customers and one of cities, to which each version adds something.
type cities struct {
	*cluster
	customers, regions, out, second string
}

type textTable = *topology.Table[string, string]

func newCities(t *testing.T) *cities {
	c := newCluster(t)
	s := &cities{c, c.topic("customers", 2), c.topic("regions", 2), c.topic("out", 1), c.topic("second", 1)}
	c.produce(s.regions, row("oslo", "north", 1), row("rome", "south", 1))
	c.produce(s.customers, row("ann", "oslo", 1), row("bob", "oslo", 2), row("cy", "rome", 3))
	return s
}

func (s *cities) version(add func(customers, regions textTable)) *topology.Plan {
	return planOf(s.t, func(from func(string) texts) {
		add(from(s.customers).ToTable("customers"), from(s.regions).ToTable("regions"))
	})
}

// runUntil runs a program until a topic has some rows, and until it has processed the given inputs. Then it drains the program.
func (c *cluster) runUntil(p *topology.Plan, topic string, want map[string]string, inputs ...string) {
	c.t.Helper()
	app := c.start(p, nil)
	got := map[string]string{}
	reader := c.reader(topic)
	reader.until(fmt.Sprint("the rows ", want), func(r plan.Record) bool {
		got[string(r.Key)] = string(r.Value)
		if r.Value == nil || string(r.Value) == "0" {
			delete(got, string(r.Key))
		}
		return maps.Equal(got, want)
	})
	for _, input := range inputs {
		for partition, end := range must(c.client.ListOffsets(c.t.Context(), must(c.client.Partitions(c.t.Context(), input))(c.t), client.LatestOffset, false))(c.t) {
			if err := app.Await(c.t.Context(), stream.Position{Topic: input, Partition: partition.Partition, Offset: end}); err != nil {
				c.t.Fatal(err)
			}
		}
	}
	app.stopped()
	c.drain(p)
}

func byValue(t textTable, name string) *topology.GroupedTable[string, string] {
	return t.GroupRows(name, func(k, v string) (string, string) { return v, k })
}

func countTo(g *topology.GroupedTable[string, string], name, topic string) {
	g.Count(name).MapValues(func(n int64) string { return fmt.Sprint(n) }).To(textTopic(topic))
}

func inRegions(customers, regions textTable, name string) textTable {
	return customers.JoinForeign(name, regions, func(city string) string { return city }, func(_, region string) string { return region })
}

// Each of these deploys has to give the second topic the counts of all customers.
func TestDerivedStoresBeginTogether(t *testing.T) {
	slow.Test(t)
	t.Parallel()
	byCity := map[string]string{"oslo": "2", "rome": "1"}
	byRegion := map[string]string{"north": "2", "south": "1"}
	for name, test := range map[string]struct {
		after  func(s *cities, customers, regions textTable)
		delete string
		want   map[string]string
	}{
		"second aggregation of a group": {want: byCity, after: func(s *cities, customers, _ textTable) {
			group := byValue(customers, "group")
			countTo(group, "n", s.out)
			countTo(group, "m", s.second)
		}},
		"group of its own": {want: byCity, after: func(s *cities, customers, _ textTable) {
			countTo(byValue(customers, "group"), "n", s.out)
			countTo(byValue(customers, "other"), "m", s.second)
		}},
		"new names and the same output": {want: byCity, after: func(s *cities, customers, _ textTable) {
			counts := byValue(customers, "other").Count("m").MapValues(func(n int64) string { return fmt.Sprint(n) })
			counts.To(textTopic(s.out))
			counts.To(textTopic(s.second))
		}},
		"deleted counts": {delete: "n", want: byCity, after: func(s *cities, customers, _ textTable) {
			countTo(byValue(customers, "group"), "n", s.second)
		}},
		"deleted group": {delete: "group", want: byCity, after: func(s *cities, customers, _ textTable) {
			countTo(byValue(customers, "group"), "n", s.second)
		}},
		"join in front": {want: byRegion, after: func(s *cities, customers, regions textTable) {
			countTo(byValue(inRegions(customers, regions, "join"), "group"), "n", s.second)
		}},
		"filter in front": {want: map[string]string{"rome": "1"}, after: func(s *cities, customers, _ textTable) {
			countTo(byValue(customers.Filter(func(city string) bool { return city == "rome" }), "group"), "n", s.second)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newCities(t)
			first := s.version(func(customers, _ textTable) { countTo(byValue(customers, "group"), "n", s.out) })
			s.runUntil(first, s.out, byCity, s.regions) // the join can't be rebuilt if the regions lag behind the customers
			if test.delete != "" {
				s.deleted(s.prefix + "app-" + test.delete + "-changelog")
			}
			next := s.version(func(customers, regions textTable) { test.after(s, customers, regions) })
			s.runUntil(next, s.second, test.want)
		})
	}
}

// An output keeps its name, but is fed by a different table.
func TestOutputGetsAnotherTable(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	s := newCities(t)
	s.produce(s.regions, row("ann", "west", 4))
	same := func(a, _ string) string { return a }
	left := func(a, _ string, _ bool) string { return a }
	all := map[string]string{"ann": "oslo", "bob": "oslo", "cy": "rome"}
	for _, step := range []struct {
		table func(customers, regions textTable) textTable
		want  map[string]string
	}{
		{func(c, _ textTable) textTable { return c }, all},
		{func(c, r textTable) textTable { return c.Join(r, same) }, map[string]string{"ann": "oslo"}},
		{func(c, r textTable) textTable { return c.LeftJoin(r, left) }, all},
		{func(c, r textTable) textTable { return r.LeftJoin(c, left) }, map[string]string{"ann": "west", "oslo": "north", "rome": "south"}},
		{func(c, _ textTable) textTable { return c }, all},
		{func(c, r textTable) textTable {
			return c.JoinForeign("northern", r.Filter(func(v string) bool { return v == "north" }), func(city string) string { return city }, concatenate)
		}, map[string]string{"ann": "oslonorth", "bob": "oslonorth"}},
		{func(c, _ textTable) textTable { return c }, all},
	} {
		next := s.version(func(customers, regions textTable) { step.table(customers, regions).To(textTopic(s.out)) })
		s.runUntil(next, s.out, step.want)
	}

	inOtherTasks := s.version(func(customers, _ textTable) { countTo(byValue(customers, "group"), "n", s.out) })
	s.runUntil(inOtherTasks, s.out, map[string]string{"oslo": "2", "rome": "1"})
}

func TestOutputMovesToOtherTasksOnlyWithKafkasHash(t *testing.T) {
	slow.Extra(t)
	r := newRebuilding(t)
	producer := must(r.client.NewProducer(t.Context(), client.ProducerConfig{}))(t)
	defer producer.Close()
	key := []byte("ann")
	in := must(producer.Topic(t.Context(), r.in))(t)
	if err := errors.Join(in.Append(1-client.PartitionOf(key, 2), 1, key, []byte("oslo"), nil), producer.Flush(t.Context())); err != nil {
		t.Fatal(err)
	}
	counting := func(output string) *topology.Plan {
		return planOf(t, func(from func(string) texts) { countTo(byValue(from(r.in).ToTable("customers"), "group"), "n", output) })
	}
	r.run(planOf(t, func(from func(string) texts) { from(r.in).ToTable("customers").To(textTopic(r.rows)) }))
	r.refusal(counting(r.rows), "some keys are in other partitions")
	r.runUntil(counting(r.events), r.events, map[string]string{"oslo": "1"})
}

// A rollback removes a join, its left input and its output. The next deploy adds them back.
func TestJoinInputAndOutputComeBack(t *testing.T) {
	slow.Test(t)
	t.Parallel()
	s := newCities(t)
	joined := s.version(func(customers, regions textTable) {
		regions.To(textTopic(s.second))
		inRegions(customers, regions, "join").To(textTopic(s.out))
	})
	without := planOf(t, func(from func(string) texts) { from(s.regions).ToTable("regions").To(textTopic(s.second)) })
	s.runUntil(joined, s.out, map[string]string{"ann": "north", "bob": "north", "cy": "south"})
	s.produce(s.regions, row("oslo", "far", 5), plan.Record{Timestamp: 6000, Key: []byte("rome")})
	s.runUntil(without, s.second, map[string]string{"oslo": "far"})

	s.runUntil(joined, s.out, map[string]string{"ann": "far", "bob": "far"})

	s.runUntil(without, s.second, map[string]string{"oslo": "far"})
	s.deleted(s.prefix + "app-customers-changelog")
	s.produce(s.regions, row("oslo", "near", 7))
	s.runUntil(joined, s.out, map[string]string{"ann": "near", "bob": "near"})
}

// Redriven dead letters are still pending when a deploy removes the error policy, or adds a Repartition upstream of
// the operator.
func TestDeployKeepsRedrivenLetters(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	for _, withState := range []bool{false, true} {
		t.Run(fmt.Sprint("state ", withState), func(t *testing.T) {
			t.Parallel()
			c := newCluster(t)
			in := c.topic("in", 1)
			out := c.topic("out", 1)
			dead := c.topic("dead", 1)
			var mended atomic.Bool
			version := func(spread bool, opts ...topology.Option) *topology.Plan {
				return planOf(t, func(from func(string) texts) {
					s := from(in)
					if spread {
						s = s.Repartition("spread")
					}
					s = s.MapValuesRecord(func(r *topology.Record[string, string]) (string, error) {
						if !mended.Load() {
							return "", errors.New("broken")
						}
						return r.Value, nil
					}, append(opts, topology.Named("check"))...)
					s.To(textTopic(out))
					if withState {
						s.GroupByKey().Count("n")
					}
				})
			}
			policy := topology.OnError(topology.DeadLetter(dead))
			c.produce(in, row("k", "a", 1))
			app := c.start(version(false, policy), nil)
			c.reader(dead).values("a")
			app.stopped()
			mended.Store(true)
			c.redrive(dead, 1)
			compared := must(admin.ComparePlan(t.Context(), version(false), c.appConfig()))(t)
			if !strings.Contains(compared.String(), "redriven dead letters wait") {
				t.Errorf("the comparison has no warning:\n%v", compared)
			}
			c.drain(version(false))

			app = c.start(version(true, policy), nil)
			c.reader(out).values("a")
			app.stopped()
			c.drain(version(true, policy))
			c.start(version(false), nil).reach(stream.Running)
		})
	}
}
