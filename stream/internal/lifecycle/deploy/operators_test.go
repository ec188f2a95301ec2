package deploy_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/leatlog/leat/stream/internal/lifecycle/deploy"
	"github.com/leatlog/leat/stream/internal/manifest"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// Every operator with a store or an internal topic can be renamed and keeps its state.
func TestFormerly(t *testing.T) {
	type formerly = interface {
		topology.RepartitionOption
		topology.StoreOption
	}
	build := func(name func(string) string, former func(string) formerly) *manifest.Manifest {
		top := topology.New()
		a, b := top.From(in), top.From(topology.NewTopic("in-2", serde.String, serde.String))
		n := func(s string) (string, formerly) { return name(s), former(s) }
		by, was := n("by")
		placed, placedWas := n("placed")
		keyed, keyedWas := n("keyed")
		grouped := a.GroupBy(by, func(v string) string { return v }, was)
		count, countWas := n("count")
		grouped.Window(topology.Tumbling(time.Minute)).Count(count, countWas, topology.OnWindowClose())
		again := a.SelectKey(func(v string) string { return v })
		reduce, reduceWas := n("reduce")
		again.Repartition(keyed, keyedWas).GroupByKey().Reduce(reduce, func(a, _ string) string { return a }, reduceWas)
		b = b.Repartition(placed, placedWas)
		left, leftWas := n("left")
		right, rightWas := n("right")
		l, r := a.ToTable(left, leftWas), b.ToTable(right, rightWas)
		foreign, foreignWas := n("foreign")
		l.JoinForeign(foreign, r, func(v string) string { return v }, func(a, b string) string { return a + b }, foreignWas)
		groups, groupsWas := n("groups")
		counted, countedWas := n("counted")
		l.GroupRows(groups,
			func(k, v string) (string, string) { return v, k }, groupsWas).Count(counted, countedWas)
		joined, joinedWas := n("joined")
		a.Join(joined, b, topology.Within(time.Minute), func(a, b string) string { return a + b }, joinedWas)
		versions, versionsWas := n("versions")
		a.ToVersionedTable(versions, time.Minute, versionsWas)
		memory, memoryWas := n("memory")
		a.Process(topology.Processor[string, string]{
			Stores:  []topology.ProcessorStore{topology.NewVersionedStore(memory, serde.String, serde.String, time.Minute, memoryWas)},
			Process: func(*topology.ProcessorContext, *topology.Record[string, string]) error { return nil },
		}, topology.Named("remembering"))
		held, heldWas := n("held")
		l.Suppress(held, topology.UntilTimeLimit(time.Minute), heldWas)
		return manifestOf(t, top)
	}
	plain := func(s string) string { return s }
	old := build(plain, func(s string) formerly { return topology.Formerly("before-" + s) })
	now := build(func(s string) string { return "after-" + s }, func(s string) formerly { return topology.Formerly("before-" + s) })
	if differences := deploy.Compare(old, now); deploy.ClassOf(differences) != deploy.Safe || len(differences) == 0 {
		t.Errorf("the differences are %v", differences)
	}
	if topics := old.InternalTopics(); !slices.Equal(topics, now.InternalTopics()) || !slices.Contains(topics, "app-before-foreign-subscriptions-changelog") ||
		!slices.Contains(topics, "app-before-by-repartition") {
		t.Errorf("topics %q, and then %q", topics, now.InternalTopics())
	}
}

func TestDroppedStoreInAnExportedPlan(t *testing.T) {
	export := func(store, dropped string) *manifest.Manifest {
		top := topology.New()
		top.From(in).GroupByKey().Count(store)
		top.Dropped(dropped)
		return stored(t, manifestOf(t, top))
	}
	for dropped, want := range map[string]deploy.Class{"old": deploy.Orphaned, "older": deploy.Incompatible} {
		if got := deploy.NewComparison(export("old", "older"), export("new", dropped), nil); got.Class != want {
			t.Errorf("with Dropped(%q): %v", dropped, got)
		}
	}
}

// A repartition topic can still have partial aggregates when the program changes.
func TestWhichProgramsCanMergeWaitingPartials(t *testing.T) {
	program := func(aggregate func(*topology.Grouped[string, string])) *manifest.Manifest {
		top := topology.New()
		aggregate(top.From(in).GroupBy("by-value", topology.Identity))
		return manifestOf(t, top)
	}
	former := program(func(g *topology.Grouped[string, string]) { g.Count("n").To(counts) })
	needsDrain := func(d deploy.Difference) bool { return d.Abandons(former.WaitingPlaces()[0]) }

	extended := program(func(g *topology.Grouped[string, string]) {
		g.Reduce("all", keepFirst).To(topology.NewTopic("all", serde.String, serde.String))
		g.Count("n").To(counts)
	})
	if slices.ContainsFunc(deploy.Compare(former, extended), needsDrain) {
		t.Error("a program that can merge the partial aggregates must wait until the topic is empty")
	}

	replaced := program(func(g *topology.Grouped[string, string]) {
		g.Aggregate("n", func(n int64, _ string) int64 { return n + 1 }, topology.Migrate(2, keepCount)).To(counts)
	})
	if !slices.ContainsFunc(deploy.Compare(former, replaced), needsDrain) {
		t.Error("a program that cannot merge the partial aggregates may start before the topic is empty")
	}
}

func TestDeployBetweenSlicesAndWindows(t *testing.T) {
	const ms = time.Millisecond
	for _, w := range []topology.Windows{topology.Hopping(30*ms, 10*ms), topology.Sliding(30 * ms)} {
		manifest := func(sliced bool, opts ...topology.WindowOption) *manifest.Manifest {
			opts = append(opts, topology.OnWindowClose())
			if sliced {
				opts = append(opts, topology.Merger(plus))
			}
			top := topology.New()
			top.From(in).GroupByKey().Window(w).Aggregate("n", func(n int64, _ string) int64 { return n + 1 }, opts...).
				To(topology.NewTopic("out", serde.Calendar(serde.String), serde.Int64))
			return manifestOf(t, top)
		}
		for _, sliced := range []bool{false, true} {
			found := deploy.Compare(manifest(sliced), manifest(!sliced))
			if deploy.ClassOf(found) != deploy.Incompatible || !strings.Contains(found[0].What, "the layout changed") {
				t.Errorf("%v, from slices %v: got %v", w, sliced, found)
			}
		}
		found := deploy.Compare(manifest(true), manifest(true, topology.OnError(topology.Skip()), topology.Retention(time.Hour)))
		if deploy.ClassOf(found) != deploy.Safe {
			t.Errorf("%v with another policy and retention: got %v", w, found)
		}
	}
}

func TestChangesOfTimeOptions(t *testing.T) {
	countsIn := func(w topology.Windows, opts ...topology.WindowOption) *topology.Topology {
		top := topology.New()
		top.From(in).GroupByKey().Window(w).Count("n", opts...).To(topology.NewTopic("out", serde.Calendar(serde.String), serde.Int64))
		return top
	}
	count := func(opts ...topology.TableOption) *topology.Topology {
		top := topology.New()
		top.From(in).GroupByKey().Count("n", opts...).To(counts)
		return top
	}
	days := topology.Days(time.UTC)
	for _, c := range []struct {
		old, new *topology.Topology
		class    deploy.Class
		what     string
	}{
		{countsIn(days), countsIn(topology.Days(time.FixedZone("JST", 9*3600))), deploy.Incompatible, "from days in UTC to days in JST"},
		{countsIn(days), countsIn(topology.Tumbling(48 * time.Hour)), deploy.Incompatible, "to tumbling"},
		{countsIn(topology.Weeks(time.UTC, time.Monday)), countsIn(topology.Weeks(time.UTC, time.Sunday)), deploy.Incompatible, "to weeks from Sunday"},
		{countsIn(days, topology.OnWindowClose(), topology.WallClock(time.Second)), countsIn(days, topology.OnWindowClose()), deploy.Safe, "idle time changed from 1s"},
		{count(), count(topology.TTL(time.Second), topology.WallClock(0)), deploy.Safe, "from unlimited to 1s of wall time"},
	} {
		got := deploy.Compare(stored(t, manifestOf(t, c.old)), manifestOf(t, c.new))
		if len(got) != 1 || got[0].Class != c.class || !strings.Contains(got[0].What, c.what) {
			t.Errorf("got %v, want %s: %s", got, c.class, c.what)
		}
	}
}

func TestChangeOfAVersionedTablesHistory(t *testing.T) {
	manifest := func(history time.Duration) *manifest.Manifest {
		top := topology.New()
		users := top.From(topology.NewTopic("users", serde.String, serde.String)).
			ToVersionedTable("users-table", history, topology.InMemory(), topology.Formerly("people"))
		top.From(in).JoinTable(users, keepFirst).To(topology.NewTopic("joined", serde.String, serde.String))
		return manifestOf(t, top)
	}
	m := manifest(time.Hour)
	if s := m.Stores[0]; s.Kind != "versioned" || s.KindLabel != "to-versioned-table" || s.RetentionMS != time.Hour.Milliseconds() {
		t.Errorf("manifest %+v", s)
	}
	found := deploy.Compare(m, manifest(2*time.Hour))
	if len(found) != 1 || found[0].Class != deploy.Safe || !strings.Contains(found[0].What, "the history changed from 1h0m0s to 2h0m0s") {
		t.Errorf("differences %v", found)
	}
}

func TestChangesOfWaitingOperators(t *testing.T) {
	other := serde.JSON[string]()
	for name, c := range map[string]struct {
		declare                func(s *textStream, rows *topology.Table[string, string], d time.Duration)
		duration, keys, values deploy.Class
	}{
		"distinct": {func(s *textStream, _ *topology.Table[string, string], d time.Duration) {
			s.Distinct("op", d)
		}, deploy.Incompatible, deploy.Incompatible, deploy.Safe},
		"join": {func(s *textStream, rows *topology.Table[string, string], d time.Duration) {
			s.JoinTableWithin("op", rows, d, keepFirst)
		}, deploy.Safe, deploy.Incompatible, deploy.Incompatible},
		"async": {func(s *textStream, _ *topology.Table[string, string], d time.Duration) {
			s.MapValuesAsync("op", echoCall, topology.CallTimeout(d))
		}, deploy.Safe, deploy.Incompatible, deploy.Incompatible},
	} {
		describe := func(d time.Duration, key, value topology.Serde[string]) *manifest.Manifest {
			top := topology.New()
			c.declare(top.From(topology.NewTopic("left", key, value)), top.From(topology.NewTopic("right", key, serde.String)).ToTable("rows"), d)
			return manifestOf(t, top)
		}
		for changed, want := range map[*manifest.Manifest]deploy.Class{
			describe(time.Minute, serde.String, serde.String): c.duration,
			describe(time.Hour, other, serde.String):          c.keys,
			describe(time.Hour, serde.String, other):          c.values,
		} {
			found := deploy.Compare(describe(time.Hour, serde.String, serde.String), changed)
			found = slices.DeleteFunc(found, func(d deploy.Difference) bool { return d.Operator == "rows" }) // its keys change with those of the stream
			for _, place := range changed.WaitingPlaces() {
				if i := slices.IndexFunc(found, func(d deploy.Difference) bool { return d.Abandons(place) }); i >= 0 {
					found[i].Loses(place, "records wait in it")
				}
			}
			if deploy.ClassOf(found) != want {
				t.Errorf("%s: differences %v, want %v", name, found, want)
			}
		}
	}
}
