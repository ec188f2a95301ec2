package streamtest_test

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/sealed"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream/internal/testenv/memcluster"
	"github.com/leatlog/leat/stream/streamtest"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

type (
	shopHour     = topology.WindowedKey[string]
	hourlyCounts = topology.WindowedTable[string, int64]
)

var (
	shopSales  = topology.NewTopic("sales", serde.String, serde.String)
	shopReport = topology.NewTopic("report", serde.String, serde.Int64, topology.Compacted())
	shopEvents = topology.NewTopic("events", serde.String, serde.Int64)
)

func byShopAndHour(k shopHour, n int64) (string, int64) {
	return fmt.Sprint(k.Key, k.Start/time.Hour.Milliseconds()), n
}

// hourlyJob counts each shop's sales by the hour.
type hourlyJob struct {
	input string
	// isFixed leaves out the test sales.
	isFixed bool
	options []topology.WindowOption
	// write replaces the usual report.
	write func(*hourlyCounts)
}

var onlyFinal = []topology.WindowOption{topology.OnWindowClose()}

func (j hourlyJob) fixed() hourlyJob {
	j.isFixed = true
	return j
}

func (j hourlyJob) build() *topology.Topology {
	top := topology.New()
	sales := top.From(topology.NewTopic(cmp.Or(j.input, shopSales.Name), serde.String, serde.String))
	if j.isFixed {
		sales = sales.Filter(func(v string) bool { return v != "test" }, topology.Version(2))
	}
	hours := sales.GroupByKey().Window(topology.Tumbling(time.Hour).Grace(0)).Count("hours", j.options...)
	if j.write == nil {
		hours.Stream().Map(byShopAndHour).To(shopReport)
	} else {
		j.write(hours)
	}
	return top
}

// reportingApp keeps track of the rows in shopReport.
type reportingApp struct {
	*streamtest.Driver
	t *testing.T
}

// startShops runs a job until hour 3 has begun.
func startShops(t *testing.T, job hourlyJob) reportingApp {
	a := reportingApp{streamtest.New(t, job.build()), t}
	a.sell(1, "a", "tea", "test")
	a.sell(1, "b", "test")
	a.sell(2, "a", "tea", "tea", "tea")
	a.sell(2, "b", "tea")
	a.sell(3, "c", "tea")
	return a
}

func (a reportingApp) sell(hour int64, shop string, items ...string) {
	for _, item := range items {
		a.Input(shopSales).Send(shop, item, time.Unix(hour*3600, 0))
	}
}

func (a reportingApp) cluster() *memcluster.Cluster {
	return sealed.Open(a.Driver).Cluster()
}

// deploy deploys a topology whose plan must contain some text, and returns the plan.
func (a reportingApp) deploy(top *topology.Topology, planned string) string {
	a.t.Helper()
	built, err := top.Build()
	if err != nil {
		a.t.Fatal(err)
	}
	compared, err := a.cluster().Compare(plan.Open(built))
	if err != nil || !strings.Contains(strings.Join(strings.Fields(compared.String()), " "), planned) {
		a.t.Fatalf("the plan lacks %q: %v, error %v", planned, compared, err)
	}
	if err := a.Deploy(top); err != nil {
		a.t.Fatal(err)
	}
	a.Commit()
	return compared.String()
}

func (a reportingApp) records(topic string) []plan.Record {
	return slices.Concat(a.cluster().Log[topic]...)
}

func (a reportingApp) expectReport(want string) {
	a.t.Helper()
	rows := map[string]string{}
	for _, r := range a.records(shopReport.Name) {
		delete(rows, string(r.Key))
		if r.Value == nil {
			continue
		}
		n, err := serde.Int64.Decode(r.Value)
		if err != nil {
			a.t.Fatal(err)
		}
		rows[string(r.Key)] = fmt.Sprintf("%s=%d", r.Key, n)
	}
	if got := strings.Join(slices.Sorted(maps.Values(rows)), " "); got != want {
		a.t.Errorf("the report has %q, want %q", got, want)
	}
}

func TestFixedFilterCorrectsClosedWindows(t *testing.T) {
	for openWindow, job := range map[string]hourlyJob{"": {options: onlyFinal}, " c3=1": {}} {
		a := startShops(t, job)
		a.deploy(job.fixed().build(), `correct topic report follows "hours"; receives all windows`)
		a.expectReport("a1=1 a2=3 b2=1" + openWindow)
		a.deploy(job.build(), "correct topic report")
		a.expectReport("a1=2 a2=3 b1=1 b2=1" + openWindow)
	}
}

func TestRowIsDeletedAlthoughItsValueHadAnotherType(t *testing.T) {
	type total struct{ Sum int64 }
	a := reportingApp{streamtest.New(t, summing(func(string) (int64, error) { return 7, nil }, func(t *total) *int64 { return &t.Sum })), t}
	a.sell(1, "a", "tea")
	a.sell(1, "b", "test")
	a.sell(2, "a", "tea")
	a.deploy(hourlyJob{options: onlyFinal}.fixed().build(), "correct topic report")
	a.expectReport("a1=1")
}

func TestMigrationReachesClosedWindows(t *testing.T) {
	program := func(price int64, options ...topology.WindowOption) *topology.Topology {
		top := topology.New()
		top.From(shopSales).GroupByKey().Window(topology.Tumbling(time.Hour).Grace(0)).
			Aggregate("hours", func(sum int64, _ string) int64 { return sum + price }, append(options, topology.OnWindowClose())...).
			Stream().Map(byShopAndHour).To(shopReport)
		return top
	}
	a := reportingApp{streamtest.New(t, program(1)), t}
	a.sell(1, "a", "tea")
	a.sell(3, "a", "tea")
	a.deploy(program(100, topology.Migrate(2, func(euros int64) int64 { return 100 * euros })), "correct topic report")
	a.sell(5, "a", "tea")
	a.expectReport("a1=100 a3=100")
	a.deploy(program(1), "rebuild hours continues from the rows")
	a.expectReport("a1=1 a3=1")
}

func TestCorrectionRepeatsNoEffects(t *testing.T) {
	peeked := 0
	job := hourlyJob{options: onlyFinal, write: func(hours *hourlyCounts) {
		results := hours.Stream().Map(byShopAndHour).Peek(func(int64) { peeked++ })
		results.To(shopReport)
		results.To(shopEvents)
	}}
	a := startShops(t, job)
	a.deploy(job.fixed().build(), `continue topic events follows "hours"; receives only future results`)
	a.expectReport("a1=1 a2=3 b2=1")
	if events := len(a.records(shopEvents.Name)); events != 4 || peeked != 4 {
		t.Errorf("got %d events and %d calls of Peek, want 4 of each", events, peeked)
	}
}

func TestFilterAfterTheWindowsDeletesRows(t *testing.T) {
	isBusy := func(n int64) bool { return n > 1 }
	for _, write := range []func(*hourlyCounts){
		func(hours *hourlyCounts) { hours.Filter(isBusy).Stream().Map(byShopAndHour).To(shopReport) },
		func(hours *hourlyCounts) { hours.Stream().Map(byShopAndHour).Filter(isBusy).To(shopReport) },
	} {
		a := startShops(t, hourlyJob{options: onlyFinal})
		job := hourlyJob{options: onlyFinal, write: write}
		a.deploy(job.build(), "all windows that store hours has kept")
		a.expectReport("a1=2 a2=3")
		a.deploy(job.fixed().build(), "rebuild hours")
		a.expectReport("a2=3")
	}
}

func TestEarlierWindowNeverReplacesTheLatest(t *testing.T) {
	job := hourlyJob{options: onlyFinal, write: func(hours *hourlyCounts) {
		hours.Stream().Map(func(k shopHour, n int64) (string, int64) { return k.Key, n }).To(shopReport)
	}}
	a := startShops(t, job)
	a.deploy(job.fixed().build(), "if its keys include the window")
	if written := len(a.records(shopReport.Name)); written != 4 {
		t.Errorf("the report has %d records, want only the original 4", written)
	}
}

// Only hours 1 and 5 share their rows, which no rule about neighbors or calendars would find.
func TestVanishedWindowNeverDeletesAnotherWindowsRow(t *testing.T) {
	hours := map[int64]bool{}
	job := hourlyJob{options: onlyFinal, write: func(counts *hourlyCounts) {
		counts.Stream().Map(func(k shopHour, n int64) (string, int64) {
			hours[k.Start/time.Hour.Milliseconds()] = true
			if k.Start == 5*time.Hour.Milliseconds() {
				k.Start = time.Hour.Milliseconds()
			}
			return byShopAndHour(k, n)
		}).To(shopReport)
	}}
	a := startShops(t, job)
	a.sell(5, "b", "tea", "tea")
	a.sell(7, "c", "tea")
	written := len(a.records(shopReport.Name))
	a.deploy(job.fixed().build(), "if its keys include the window")
	a.expectReport("a1=2 a2=3 b1=2 b2=1 c3=1")
	if got := slices.Sorted(maps.Keys(hours)); !slices.Equal(got, []int64{1, 2, 3, 5}) || len(a.records(shopReport.Name)) != written {
		t.Errorf("the function has seen the hours %v, and the report has grown from %d to %d records", got, written, len(a.records(shopReport.Name)))
	}
}

func TestRejectedWindowNeverDeletesAnotherWindowsRow(t *testing.T) {
	busiest := func(least int64, version int) hourlyJob {
		return hourlyJob{options: onlyFinal, write: func(hours *hourlyCounts) {
			busy := hours.Stream().Filter(func(n int64) bool { return n >= least }, topology.Version(version))
			busy.Map(func(k shopHour, n int64) (string, int64) { return k.Key, n }).To(shopReport)
		}}
	}
	a := startShops(t, busiest(1, 1))
	a.sell(4, "a", "tea")
	a.sell(6, "c", "tea")
	a.deploy(busiest(3, 2).build(), "no row is deleted unless you add FromRetained")
	a.expectReport("a=3")
}

// The switch to another input freezes hour 1. Hour 5 has the same row, and fails a later filter.
func TestRejectedWindowNeverDeletesAFrozenWindowsRow(t *testing.T) {
	inputs := []topology.Topic[string, string]{shopSales, topology.NewTopic("sales-v2", serde.String, serde.String)}
	program := func(input int, least int64) *topology.Topology {
		top := topology.New()
		version := topology.Version(2 - input).FromRetained()
		top.From(inputs[1-input]).To(topology.NewTopic("archive", serde.String, serde.String))
		hours := top.From(inputs[input]).GroupByKey().Window(topology.Tumbling(time.Hour).Grace(0)).Count("hours", topology.OnWindowClose(), version)
		busy := hours.Stream().Filter(func(n int64) bool { return n >= least }, topology.Version(int(least)).FromRetained())
		busy.Map(func(k shopHour, n int64) (string, int64) { return k.Key, n }).To(shopReport)
		return top
	}
	a := reportingApp{streamtest.New(t, program(1, 1)), t}
	a.Input(inputs[1]).Send("a", "tea", time.Unix(3600, 0))
	a.sell(1, "a", "tea", "tea")
	a.sell(3, "b", "tea")
	a.Input(inputs[1]).Send("b", "tea", time.Unix(3*3600, 0))
	a.deploy(program(0, 1), "closed windows keep their results")
	a.sell(5, "a", "tea")
	a.sell(7, "c", "tea")
	a.deploy(program(0, 2), "correct topic report")
	a.expectReport("a=1")
}

// The store starts from now, so it lacks the first hours, as if they had expired.
func TestFilterAfterMissingWindowsDeletesRowsOnlyWithConsent(t *testing.T) {
	program := func(least int64, opts ...topology.Option) *topology.Topology {
		fromNow := []topology.WindowOption{topology.OnWindowClose(), topology.Version(2).FromNow()}
		return hourlyJob{options: fromNow, write: func(hours *hourlyCounts) {
			hours.Stream().Filter(func(n int64) bool { return n >= least }, opts...).Map(byShopAndHour).To(shopReport)
		}}.build()
	}
	a := startShops(t, hourlyJob{options: onlyFinal})
	a.deploy(program(1), "start hours")
	a.sell(5, "a", "tea")
	a.sell(7, "a", "tea")
	const older = "a1=2 a2=3 b1=1 b2=1"
	a.deploy(program(2, topology.Version(2)), "no row is deleted unless you add FromRetained")
	a.expectReport(strings.Replace(older, " b1", " a5=1 b1", 1))
	a.deploy(program(2, topology.Version(3).FromRetained()), "correct topic report")
	a.expectReport(older)
}

func TestSurveyIsRepeatedAfterACrash(t *testing.T) {
	const hours = 3000
	job := hourlyJob{options: onlyFinal}
	a := reportingApp{streamtest.New(t, job.build(), streamtest.ManualCommit()), t}
	for hour := range int64(hours) {
		a.sell(hour, "a", "test")
	}
	a.sell(hours, "a", "tea")
	a.Commit()
	if err := a.Deploy(job.fixed().build()); err != nil {
		t.Fatal(err)
	}
	a.Crash()
	a.Commit()
	a.expectReport("")
}

// The survey takes many time slices. It begins with shop a's session, which then grows and so comes up again at the end.
func TestGrowingSessionDoesNotShareItsRow(t *testing.T) {
	slow.Extra(t)
	program := func(least int64, opts ...topology.Option) *topology.Topology {
		top := topology.New()
		visits := top.From(shopSales).GroupByKey().Window(topology.Session(24 * time.Hour).Grace(0)).Count("visits")
		visits.Stream().Filter(func(n int64) bool { return n >= least }, opts...).Map(byShopAndHour).To(shopReport)
		return top
	}
	a := reportingApp{streamtest.New(t, program(1), streamtest.ManualCommit()), t}
	a.sell(1, "a", "tea", "tea")
	for shop := range 5000 {
		a.sell(2, fmt.Sprint("shop", shop), "tea")
	}
	a.Commit()
	a.sell(3, "a", "tea")
	a.deploy(program(2, topology.Version(2).FromRetained()), "correct topic report")
	a.expectReport("a1=3")
}

func TestNewAndReAddedOutputsReceiveClosedWindows(t *testing.T) {
	without := hourlyJob{options: onlyFinal, write: func(hours *hourlyCounts) { hours.Stream().Map(byShopAndHour).To(shopEvents) }}
	with := hourlyJob{options: onlyFinal}
	a := startShops(t, without)
	a.deploy(with.build(), "fill topic report new; receives all windows")
	a.expectReport("a1=2 a2=3 b1=1 b2=1")
	a.deploy(without.build(), "continue topic events re-added")
	a.sell(5, "c", "tea")
	a.deploy(with.build(), "correct topic report re-added")
	a.expectReport("a1=2 a2=3 b1=1 b2=1 c3=1")
}

func TestRemovalOfTheLastKeyedOutputIsUndone(t *testing.T) {
	with := hourlyJob{options: onlyFinal}
	a := startShops(t, with)
	a.deploy(hourlyJob{options: onlyFinal, write: func(*hourlyCounts) {}}.build(), "if the output returns, they are recomputed")
	a.sell(5, "c", "tea")
	a.deploy(with.build(), "correct topic report re-added")
	a.expectReport("a1=2 a2=3 b1=1 b2=1 c3=1")
}

// The scan takes many time slices, and another hour closes in the first of them.
func TestNewOutputReceivesEachWindowOnce(t *testing.T) {
	const hours = 5000
	unwritten := hourlyJob{options: onlyFinal, write: func(*hourlyCounts) {}}
	a := reportingApp{streamtest.New(t, unwritten.build(), streamtest.ManualCommit()), t}
	for hour := range int64(hours) {
		a.sell(hour, "a", "tea")
	}
	a.Commit()
	a.sell(hours, "a", "tea")
	a.deploy(hourlyJob{options: onlyFinal}.build(), "fill topic report")
	written := a.records(shopReport.Name)
	byTime := func(a, b plan.Record) int { return cmp.Compare(a.Timestamp, b.Timestamp) }
	if len(written) != hours || !slices.IsSortedFunc(written, byTime) {
		t.Errorf("got %d results, want %d in order", len(written), hours)
	}
}

func TestClosedWindowsThatKeepTheirResults(t *testing.T) {
	const original = "a1=2 a2=3 b1=1 b2=1"
	t.Run("DiscardClosed", func(t *testing.T) {
		job := hourlyJob{options: []topology.WindowOption{topology.OnWindowClose(), topology.DiscardClosed()}}
		a := startShops(t, job)
		a.deploy(job.fixed().build(), "continue topic report")
		a.expectReport(original)
	})
	t.Run("another input", func(t *testing.T) {
		a := startShops(t, hourlyJob{options: onlyFinal})
		job := hourlyJob{input: "sales-v2", options: []topology.WindowOption{topology.OnWindowClose(), topology.Version(2).FromNow()}}
		a.deploy(job.build(), "continue topic report")
		a.expectReport(original)
	})
}

func TestRankingsAreCorrected(t *testing.T) {
	job := hourlyJob{options: onlyFinal, write: func(hours *hourlyCounts) {
		hours.Top("top", 5, cmp.Compare).Map(func(w topology.Window, ranked []topology.KeyValue[string, int64]) (string, int64) {
			return byShopAndHour(shopHour{Key: "shops", Window: w}, int64(len(ranked)))
		}).To(shopReport)
	}}
	a := startShops(t, job)
	a.expectReport("shops1=2 shops2=2")
	a.deploy(job.fixed().build(), "correct topic report")
	a.expectReport("shops1=1 shops2=2")
}

func TestReAddedOutputReceivesTheDeletionsThatItMissed(t *testing.T) {
	program := func(version int, hasOutput bool) *topology.Topology {
		top := topology.New()
		latest := top.From(shopSales).ToTable("latest", topology.Version(version))
		if hasOutput {
			latest.MapValues(func(item string) int64 { return int64(len(item)) }).To(shopReport)
		}
		return top
	}
	for _, version := range []int{1, 2} {
		a := reportingApp{streamtest.New(t, program(1, true)), t}
		a.sell(1, "a", "tea")
		a.sell(1, "b", "tea")
		a.deploy(program(1, false), "no longer written")
		a.Input(shopSales).SendNull("a", time.Unix(3600, 0))
		a.sell(1, "b", "coffee")
		a.deploy(program(version, true), "correct topic report re-added; receives all rows of store latest, including deletions")
		a.expectReport("b=6")
	}
}

func writingLatest[V any](convert func(string) V) *topology.Topology {
	top := topology.New()
	top.From(shopSales).ToTable("latest").MapValues(convert).To(topology.NewTopic("items", serde.String, serde.JSON[V]()))
	return top
}

func TestNewFieldInAnOutputIsFilled(t *testing.T) {
	type before struct{ Item string }
	type after struct{ Item, Upper string }
	a := reportingApp{streamtest.New(t, writingLatest(func(item string) before { return before{item} })), t}
	a.sell(1, "a", "tea")
	a.deploy(writingLatest(func(item string) after { return after{item, strings.ToUpper(item)} }), "the type of its values has changed")
	if got := a.records("items"); len(got) != 2 || !strings.Contains(string(got[1].Value), "TEA") {
		t.Errorf("got the records %v", got)
	}
}

// summing adds up the lengths of the items by the hour. It skips the items for which length fails.
func summing[A any](length func(string) (int64, error), sumIn func(*A) *int64) *topology.Topology {
	top := topology.New()
	add := func(total A, r *topology.Record[string, string]) (A, error) {
		n, err := length(r.Value)
		*sumIn(&total) += n
		return total, err
	}
	top.From(shopSales).GroupByKey().Window(topology.Tumbling(time.Hour).Grace(0)).
		AggregateRecord("hours", add, topology.OnWindowClose(), topology.OnError(topology.Skip())).
		MapValues(func(total A) int64 { return *sumIn(&total) }).Stream().Map(byShopAndHour).To(shopReport)
	return top
}

func TestNewMetricNeverSpoilsClosedWindows(t *testing.T) {
	type before struct{ Sum int64 }
	type after struct{ Sum, Max int64 }
	first := summing(func(item string) (int64, error) { return int64(len(item)), nil }, func(b *before) *int64 { return &b.Sum })
	misreading := func(err error) *topology.Topology {
		return summing(func(item string) (int64, error) {
			if item == "old format" {
				return 0, err
			}
			return int64(len(item)), nil
		}, func(a *after) *int64 { return &a.Sum })
	}
	start := func() reportingApp {
		a := reportingApp{streamtest.New(t, first), t}
		a.sell(1, "a", "old format")
		a.sell(3, "a", "tea")
		a.sell(5, "a", "tea")
		return a
	}
	if err := start().Deploy(misreading(nil)); !strings.Contains(fmt.Sprint(err), "different results") {
		t.Errorf("a rebuild that reads an old record as zero ends with %v", err)
	}
	a := start()
	a.deploy(misreading(errors.New("unknown format")), "correct topic report")
	a.expectReport("a1=10 a3=3")
}
