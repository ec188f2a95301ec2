package stream_test

import (
	"fmt"
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/internal/engine/checkpoint"
	"github.com/leatlog/leat/stream/internal/lifecycle/deploy"
	"github.com/leatlog/leat/stream/internal/manifest"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// awaitRows waits until the latest value of each key in the topic matches want.
func (c *cluster) awaitRows(topic string, want map[string]string) {
	c.t.Helper()
	got := map[string]string{}
	c.reader(topic).until(fmt.Sprint("the rows ", want), func(r plan.Record) bool {
		got[string(r.Key)] = string(r.Value)
		return maps.Equal(got, want)
	})
}

func row(key, value string, second int64) plan.Record {
	return plan.Record{Timestamp: 1000 * second, Key: []byte(key), Value: []byte(value)}
}

// One app goes through a canary, a rolling deploy that adds operators, a rollback, and the same deploy again.
func TestAddOperatorsToARunningApp(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	c := newCluster(t)
	customers := c.topic("customers", 2)
	copies := c.topic("copies", 1)
	cities := c.topic("cities", 1)
	minutes := c.topic("minutes", 1)
	text := func(n int64) string { return fmt.Sprint(n) }
	var moves *topology.WindowedTable[string, int64]
	version := func(second bool) *topology.Plan {
		return planOf(t, func(from func(string) texts) {
			s := from(customers)
			table := s.ToTable("customers")
			table.To(textTopic(copies))
			if second {
				table.GroupRows("by-city", func(name, city string) (string, string) { return city, name }).Count("cities").MapValues(text).To(textTopic(cities))
				moves = s.GroupByKey().Window(topology.Tumbling(time.Minute)).Count("moves")
				moves.Stream().Map(func(k topology.WindowedKey[string], n int64) (string, string) {
					return fmt.Sprint(k.Key, k.Start/1000), text(n)
				}).To(textTopic(minutes))
			}
		})
	}
	c.produce(customers, row("ann", "oslo", 1), row("bob", "oslo", 2), row("cy", "oslo", 3))
	old := c.start(version(false), nil)
	c.awaitRows(copies, map[string]string{"ann": "oslo", "bob": "oslo", "cy": "oslo"})

	c.startWaiting(version(true)).stopped()
	topics, err := c.client.Topics(t.Context(), c.prefix+"app-cities-changelog", c.prefix+"app-by-city-repartition")
	if recorded := c.manifests(); err != nil || len(topics) > 0 || len(recorded) != 1 {
		t.Fatalf("the canary has left %d topics and %d plans, error %v", len(topics), len(recorded)-1, err)
	}
	second := c.start(version(false), nil)
	second.reach(stream.Running)

	app := c.startWaiting(version(true))
	old.stopped()
	second.stopped()
	c.awaitRows(cities, map[string]string{"oslo": "3"})
	c.produce(customers, row("ann", "rome", 30), row("bob", "rome", 70))
	c.awaitRows(cities, map[string]string{"oslo": "1", "rome": "2"})
	c.awaitRows(minutes, map[string]string{"ann0": "2", "bob0": "1", "cy0": "1", "bob60": "1"})
	app.reach(stream.Running)
	lists(t, app.WindowedTable(moves).FetchAll(t.Context(), time.UnixMilli(60_000), time.UnixMilli(100_000)),
		func(e stream.Entry[topology.WindowedKey[string], int64]) string { return e.Key.Key }, "bob")
	app.stopped()
	c.drain(version(true))

	for _, second := range []bool{false, true, false} {
		app = c.start(version(second), nil)
		app.reach(stream.Running)
		app.stopped()
		if second {
			c.drain(version(true))
		}
	}
	app = c.start(version(false), nil)
	c.produce(customers, row("cy", "pisa", 80))
	c.awaitRows(copies, map[string]string{"ann": "rome", "bob": "rome", "cy": "pisa"})
	app.stopped()
	c.runUntil(version(true), cities, map[string]string{"pisa": "1", "rome": "2"})
}

// A program that adds a field never shares tasks with one that would erase it. A rollback needs no declaration.
func TestAddedFieldIsNeverErased(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	c := newCluster(t)
	in, out := c.topic("in", 2), c.topic("out", 1)
	type (
		former  struct{ Sales int }
		current struct{ Sales, Cups int }
	)
	v1 := totalsPlan(t, in, out, func(v former, _ string) former { return former{v.Sales + 1} })
	v2 := totalsPlan(t, in, out, func(v current, _ string) current { return current{v.Sales + 1, v.Cups + 1} })
	sell := func(want string) {
		t.Helper()
		c.produce(in, keyed(0, 4)...)
		c.awaitRows(out, map[string]string{"0": want, "1": want, "2": want, "3": want})
	}
	old := c.start(v1, nil)
	sell("{1}")
	next := c.startWaiting(v2)
	sell("{2}")
	old.stopped()
	sell("{3 3}")
	c.startWaiting(v1)
	sell("{4 4}")
	next.stopped()
	sell("{5}")
}

func totalsPlan[V any](t *testing.T, in, out string, add func(V, string) V) *topology.Plan {
	return planOf(t, func(from func(string) texts) {
		from(in).GroupByKey().Aggregate("totals", add, topology.ValueSerde(serde.JSON[V]())).MapValues(func(v V) string { return fmt.Sprint(v) }).To(textTopic(out))
	})
}

// A deploy must not keep a store whose meaning has changed, even if its name and types are the same.
func TestStoreWithAnotherMeaning(t *testing.T) {
	t.Parallel()
	type program = func(from func(string) texts)
	same := func(v string) string { return v }
	length := func(v string) int64 { return int64(len(v)) }
	join := func(first, second string) program {
		return func(from func(string) texts) {
			from(first).Join("pairs", from(second), topology.Within(time.Minute), func(a, _ string) string { return a })
		}
	}
	count := func(group string, topics ...string) program {
		return func(from func(string) texts) {
			s := from(topics[0])
			for _, topic := range topics[1:] {
				s = s.Merge(from(topic))
			}
			s.GroupBy(group, same).Count("n")
		}
	}
	regroup := func(table int) program {
		return func(from func(string) texts) {
			tables := []*topology.Table[string, string]{from("a").ToTable("a"), from("b").ToTable("b")}
			tables[table].GroupRows("by-value", func(k, v string) (string, string) { return v, k }).Count("n")
		}
	}
	filtered := func(group, count string) program {
		return func(from func(string) texts) {
			from("b").ToTable("b")
			from("a").ToTable("a").Filter(func(v string) bool { return v != "" }).GroupRows(group, func(k, v string) (string, string) { return v, k }).Count(count)
		}
	}
	foreign := func(left bool) program {
		return func(from func(string) texts) {
			a, b := from("a").ToTable("a"), from("b").ToTable("b")
			if left {
				a.LeftJoinForeign("join", b, same, func(v, _ string, _ bool) string { return v })
			} else {
				a.JoinForeign("join", b, same, func(v, _ string) string { return v })
			}
		}
	}
	delayed := func(from func(string) texts) {
		s := from("a")
		s.GroupBy("by-city", same).Count("n")
		s.Delay("later", func(r *topology.Record[string, string]) time.Time { return r.Time }).GroupByKey().Window(topology.Tumbling(time.Hour)).Count("hours")
	}
	counted := func(topic, name string, opts ...topology.TableOption) program {
		return func(from func(string) texts) { from(topic).GroupByKey().Count(name, opts...) }
	}
	windowed := func(name string, size time.Duration) program {
		return func(from func(string) texts) { from("a").GroupByKey().Window(topology.Tumbling(size)).Count(name) }
	}
	for _, test := range []struct {
		before, after program
		// want is the beginning of a line of --plan.
		want string
	}{
		{join("orders", "payments"), join("payments", "orders"), "rebuild pairs its input 1 came from topic orders"},
		{count("by-city", "a"), count("by-city", "b"), "refuse n"},
		{count("by-city", "a"), count("by-city", "a", "b"), "keep n"},
		{count("by-city", "a", "b"), count("by-city", "b"), "keep n"},
		{count("by-city", "a"), count("by-country", "a"), `rebuild n it holds the keys of "by-city", but would now receive the keys of "by-country"`},
		{count("by-city", "a"), func(from func(string) texts) {
			from("a").GroupBy("by-town", same, topology.Formerly("by-city")).Count("n")
		}, `safe: operator "by-town"`},
		{count("by-city", "a"), func(from func(string) texts) { from("a").GroupBy("by-city", same).Sum("n", length) }, "rebuild n"},
		{count("by-city", "a"), func(from func(string) texts) {
			from("a").GroupBy("by-city", same).Sum("n", length, topology.Migrate(2, func(n int64) int64 { return n }))
		}, "migrate n"},
		{foreign(false), foreign(true), "rebuild join the operator changed from join-foreign to left-join-foreign"},
		{count("by-city", "a"), delayed, "refuse hours"},
		{regroup(0), regroup(1), "rebuild by-value its input used to be the rows of store a, but is now store b"},
		{regroup(0), filtered("by-value", "n"), "rebuild n"},
		{filtered("by-value", "n"), regroup(0), "rebuild by-value its input used to be the rows of filter-table(a), but is now a"},
		{regroup(0), filtered("by-value-2", "n-2"), "start n-2 new; begins with the rows of store a"},
		{counted("a", "n"), counted("a", "m"), "rebuild m"},
		{counted("a", "m", topology.Formerly("n")), counted("a", "m"), "rebuild m"},
		{counted("a", "n"), counted("b", "m"), "start m"},
		{counted("a", "n"), windowed("m", time.Hour), "rebuild m"},
		{windowed("n", time.Hour), windowed("m", time.Minute), "rebuild m"},
	} {
		manifest := func(p program) *manifest.Manifest { return manifest.New(plan.Open(planOf(t, p)), "app", nil) }
		compared := deploy.NewComparison(manifest(test.before), manifest(test.after), &deploy.History{})
		text := strings.Join(strings.Fields(compared.String()), " ")
		if refused := compared.Class == deploy.Incompatible; refused != strings.HasPrefix(test.want, "refuse") || !strings.Contains(text, test.want) {
			t.Errorf("want %q, but %v", test.want, compared)
		}
	}
}

// For a minute after the deploy, the new join may lack the first record of a pair. Downstream windows therefore start
// a minute later.
func TestWindowsBehindANewJoin(t *testing.T) {
	t.Parallel()
	manifest := func(joins bool) *manifest.Manifest {
		return manifest.New(plan.Open(planOf(t, func(from func(string) texts) {
			a, b := from("a"), from("b")
			a.Merge(b).GroupByKey().Count("n")
			if joins {
				a.Join("pairs", b, topology.Within(time.Minute), func(v, _ string) string { return v }).GroupByKey().Window(topology.Tumbling(time.Second)).Count("seconds")
			}
		})), "app", nil)
	}
	next := manifest(true)
	next = deploy.NewChange(manifest(false), next).Succeed(deploy.Commits{"a": {{Offset: 1, Checkpoint: checkpoint.Checkpoint{Task: checkpoint.Task{Commits: 1, StreamTime: 5000}}}}}).Manifest()
	if began := deploy.Deployment(next).Began["seconds"]; began != 65_000 {
		t.Errorf("the windows begin after %d", began)
	}
}
