package streamtest_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/statekey"
	"github.com/leatlog/leat/internal/sealed"
	"github.com/leatlog/leat/stream/streamtest"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

var (
	totalsTopic = topology.NewTopic("totals", serde.String, serde.Int64)
	ratesTopic  = topology.NewTopic("rates", serde.String, serde.Int64, topology.Compacted())
	reportTopic = topology.NewTopic("report", serde.String, serde.Int64)
	inCents     = topology.Migrate(2, func(n int64) int64 { return 100 * n })
)

type totals = topology.Table[string, int64]

// accounts is an app with a total for each key.
type accounts struct {
	*streamtest.Driver
	t     *testing.T
	input topology.Topic[string, payment]
	// report adds the operators downstream of the totals.
	report func(*topology.Topology, *totals)
	// mayDelete allows tombstones in the outputs.
	mayDelete bool
}

// newAccounts returns accounts whose totals can't be recomputed from their input.
func newAccounts(t *testing.T, report func(*topology.Topology, *totals), options ...topology.TableOption) *accounts {
	a := &accounts{t: t, input: compactedPayments, report: report}
	a.start(options...)
	a.pay("ann", 5)
	a.pay("bob", 7)
	return a
}

func (a *accounts) start(options ...topology.TableOption) {
	a.Driver = streamtest.New(a.t, a.program(1, options...), streamtest.Partitions(2))
}

func (a *accounts) program(unit int64, options ...topology.TableOption) *topology.Topology {
	top := topology.New()
	table := top.From(a.input).GroupByKey().Aggregate("totals", func(n int64, p payment) int64 { return n + unit*p.Amount }, options...)
	table.To(totalsTopic)
	a.report(top, table)
	return top
}

func (a *accounts) pay(key string, amount int64) {
	a.Input(a.input).Send(key, payment{amount}, time.Unix(1, 0))
}

func (a *accounts) deploy(unit int64, options ...topology.TableOption) {
	a.t.Helper()
	if err := a.Deploy(a.program(unit, options...)); err != nil {
		a.t.Fatal(err)
	}
	a.Commit()
}

// currentRows returns the rows of both outputs, and checks that none was deleted on the way.
func (a *accounts) currentRows() string {
	a.t.Helper()
	rows := map[string]int64{}
	for prefix, topic := range map[string]topology.Topic[string, int64]{"": totalsTopic, "report/": reportTopic} {
		for _, r := range a.Output(topic).Read() {
			if r.Null && !a.mayDelete {
				a.t.Errorf("row %s%s was deleted", prefix, r.Key)
			}
			rows[prefix+r.Key] = r.Value
		}
	}
	return strings.TrimSuffix(strings.TrimPrefix(fmt.Sprint(rows), "map["), "]")
}

func (a *accounts) expect(want string) {
	a.t.Helper()
	if got := a.currentRows(); got != want {
		a.t.Errorf("got %s, want %s", got, want)
	}
}

func grandTotal(_ *topology.Topology, table *totals) {
	all := table.GroupBy("all", func(int64) string { return "all" })
	all.Reduce("sum", func(a, b int64) int64 { return a + b }, func(a, b int64) int64 { return a - b }).To(reportTopic)
}

func TestMigrationReachesOutputsAndDerivedTables(t *testing.T) {
	for name, option := range map[string]topology.TableOption{
		"plain": noMigration, "time-to-live": topology.TTL(time.Hour), "permanent": topology.Permanent("kept"),
	} {
		t.Run(name, func(t *testing.T) {
			a := newAccounts(t, grandTotal, option)
			a.deploy(100, option, inCents)
			a.expect("ann:500 bob:700 report/all:1200")
			a.pay("ann", 1)
			a.expect("ann:600 bob:700 report/all:1300")
		})
	}
}

func TestVersionReplacesAFinishedMigration(t *testing.T) {
	a := newAccounts(t, grandTotal)
	a.deploy(100, inCents)
	for _, option := range []topology.TableOption{topology.Version(2), inCents, topology.Version(2)} {
		a.deploy(100, option)
		a.expect("ann:500 bob:700 report/all:1200")
	}
	a.deploy(1000, topology.Migrate(3, func(n int64) int64 { return 10 * n }))
	a.expect("ann:5000 bob:7000 report/all:12000")
}

func TestRollbackOfAMigration(t *testing.T) {
	a := &accounts{t: t, input: paymentsTopic, report: grandTotal}
	a.start()
	a.pay("ann", 4)
	a.deploy(1, topology.Version(2).FromNow()) // a rebuild would bring the earlier payments back
	a.mayDelete = true
	a.pay("ann", 5)
	toCents := topology.Migrate(3, func(n int64) int64 { return 100 * n })
	a.deploy(100, toCents)
	a.pay("bob", 7)
	a.deploy(1, topology.Version(2).FromNow())
	a.expect("ann:5 bob:7 report/all:12")
	a.deploy(100, toCents)
	a.expect("ann:500 bob:700 report/all:1200")
}

func TestMigrationCannotReuseTheDeployedVersion(t *testing.T) {
	a := newAccounts(t, grandTotal, topology.Version(2))
	expectRefusal(t, a.Deploy(a.program(100, inCents)), "version changed")
}

func TestAStoreOfUpdatesMustFollowAMigration(t *testing.T) {
	option := noMigration
	a := newAccounts(t, func(_ *topology.Topology, table *totals) {
		table.Stream().GroupByKey().Reduce("peak", func(a, b int64) int64 { return max(a, b) }, option).To(reportTopic)
	})
	expectRefusal(t, a.Deploy(a.program(100, inCents)), `it is computed from store "totals", which is migrated`, "topology.Migrate(2, ")
	option = inCents
	a.deploy(100, inCents)
	a.expect("ann:500 bob:700 report/ann:500 report/bob:700")
}

func reportRows(_ *topology.Topology, table *totals) { table.To(reportTopic) }

func TestJoiningATableFromANewTopic(t *testing.T) {
	times := func(a, b int64) int64 { return a * b }
	byKey := func(table, rates *totals) *totals { return table.Join(rates, times) }
	atBobsRate := func(table, rates *totals) *totals {
		return table.JoinForeign("joined", rates, func(int64) string { return "bob" }, times)
	}
	for name, test := range map[string]struct {
		join   func(table, rates *totals) *totals
		report func(*topology.Topology, *totals)
		want   string
	}{
		"before a sum":     {byKey, grandTotal, "ann:5 bob:7 report/all:45"},
		"before an output": {byKey, reportRows, "ann:5 bob:7 report/ann:10 report/bob:35"},
		"by foreign key":   {atBobsRate, grandTotal, "ann:5 bob:7 report/all:60"},
	} {
		t.Run(name, func(t *testing.T) {
			a := newAccounts(t, test.report)
			original := a.currentRows()
			sealed.Open(a.Driver).Cluster().Log[ratesTopic.Name] = make([][]plan.Record, 2)
			a.Input(ratesTopic).Send("ann", 2, time.Unix(9, 0))
			a.Input(ratesTopic).Send("bob", 3, time.Unix(9, 0))
			reads := 0
			joining := func(top *topology.Topology, table *totals) {
				test.report(top, test.join(table, top.From(ratesTopic).Peek(func(int64) { reads++ }).ToTable("rates")))
			}
			a.report = joining
			a.deploy(1)
			a.Input(ratesTopic).Send("bob", 5, time.Unix(10, 0))
			a.expect(test.want)
			if reads != 1 {
				t.Errorf("the app has read %d rates, but the rebuild had left only one", reads)
			}

			a.report = test.report
			a.deploy(1)
			a.expect(original)
			a.report = joining
			a.deploy(1)
			a.expect(test.want)
		})
	}
}

// Leat 0.1 converted values as it read them, so a store can have any mix of versions.
func TestLazyMigrationIsCompletedOnce(t *testing.T) {
	a := newAccounts(t, reportRows, inCents)
	cluster := sealed.Open(a.Driver).Cluster()
	store := &cluster.Manifest.Stores[0]
	store.Value = plan.MigratedFormat(store.Value)
	store.Types[1].Uniform = false
	for _, records := range cluster.Log[store.Changelog] {
		for i, r := range records {
			if string(r.Key) == "ann" {
				records[i].Value = slices.Insert(r.Value, statekey.TimestampSize, statekey.AppendTag(nil, 2)...)
			}
		}
	}
	expectRefusal(t, a.Deploy(a.program(100, topology.Version(2))), "keep the option Migrate(2")
	for _, option := range []topology.TableOption{inCents, inCents, topology.Version(2)} {
		a.deploy(100, option)
		a.expect("ann:5 bob:700 report/ann:5 report/bob:700")
	}
}
