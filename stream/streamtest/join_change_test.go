package streamtest_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream/streamtest"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

var (
	joinOrders   = topology.NewTopic("orders", serde.String, serde.String)
	joinPayments = topology.NewTopic("payments", serde.String, serde.String)
	joinResults  = topology.NewTopic("results", serde.String, serde.String)
	joinTotals   = topology.NewTopic("totals", serde.String, serde.Int64)
)

// paidJoin joins orders with payments. Its results look like "order+payment", and its durations are in minutes.
type paidJoin struct {
	kind                 string
	before, after, grace time.Duration
}

func (j paidJoin) add(top *topology.Topology, opts ...topology.StoreOption) *topology.Stream[string, string] {
	everyStepCounts := topology.TimeGuards(0, 0) // the records are minutes apart, and each of them decides what is late
	orders, payments := top.From(joinOrders, everyStepCounts), top.From(joinPayments, everyStepCounts)
	within := topology.Within(j.after * time.Minute).Before(j.before * time.Minute).Grace(j.grace * time.Minute)
	switch j.kind {
	case "left":
		return orders.LeftJoin("paid", payments, within, func(a, b string, _ bool) string { return a + "+" + b }, opts...)
	case "outer":
		return orders.OuterJoin("paid", payments, within, func(a string, _ bool, b string, _ bool) string { return a + "+" + b }, opts...)
	}
	return orders.Join("paid", payments, within, func(a, b string) string { return a + "+" + b }, opts...)
}

func (j paidJoin) topology(opts ...topology.StoreOption) *topology.Topology {
	top := topology.New()
	j.add(top, opts...).To(joinResults)
	return top
}

// sendAt sends records such as "a12", an order with the key "a" at minute 12. A capital letter makes it a payment.
func sendAt(d *streamtest.Driver, records string) {
	for _, r := range strings.Fields(records) {
		var at int64
		_, _ = fmt.Sscan(r[1:], &at)
		topic := joinOrders
		if r != strings.ToLower(r) {
			topic = joinPayments
		}
		d.Input(topic).Send(strings.ToLower(r[:1]), r, minute(at))
	}
}

func joinedSoFar(d *streamtest.Driver) (results []string) {
	for _, r := range d.Output(joinResults).Read() {
		if r.Key != "z" { // that key only advances the time
			results = append(results, r.Value)
		}
	}
	slices.Sort(results)
	return results
}

func TestAJoinKeepsItsRows(t *testing.T) {
	for name, c := range map[string]struct {
		was, now            paidJoin
		before, after, want string
	}{
		"wider": {paidJoin{"left", 10, 10, 0}, paidJoin{"left", 60, 60, 0},
			"a100 B100 z120 Z120", "A125 b130 c130 C150 d170 D220", "a100+ b130+ c130+ d170+D220"},
		"longer": {paidJoin{"left", 0, 10, 0}, paidJoin{"left", 0, 60, 0},
			"a100 b115 c115 z120 Z120", "A125 B150", "a100+ b115+B150 c115+"},
		"much longer": {paidJoin{"left", 0, 10, 0}, paidJoin{"left", 0, 600, 0}, "a100 z120 Z120", "b121 z122 B500", "a100+ b121+B500"},
		"narrower": {paidJoin{"outer", 60, 60, 0}, paidJoin{"outer", 10, 10, 0},
			"a50 b70 C80 d115 z120 Z120", "B121 D122", "+B121 +C80 a50+ b70+ d115+D122"},
		"inner to left": {paidJoin{"inner", 10, 10, 0}, paidJoin{"left", 10, 10, 0}, "a115 A116 b117 c118 z120 Z120", "C121", "a115+A116 b117+ c118+C121"},
		"left to a wider inner": {paidJoin{"left", 0, 10, 0}, paidJoin{"inner", 0, 60, 0},
			"a100 b115 z120 Z120", "A121 B150", "a100+ b115+B150"},
	} {
		t.Run(name, func(t *testing.T) {
			d := streamtest.New(t, c.was.topology())
			sendAt(d, c.before)
			mustDeploy(t, d, c.now.topology())
			for _, r := range strings.Fields(c.after + " z2000 Z2000") {
				sendAt(d, r)
				d.Restart()
			}
			expect(t, joinedSoFar(d), strings.Fields(c.want)...)
		})
	}
}

// The store covers the corrected window from minute 170 on, but the mistaken one only from minute 710 on.
func TestCorrectedWindowAppliesOnceItIsCovered(t *testing.T) {
	d := streamtest.New(t, paidJoin{"left", 10, 10, 0}.topology())
	sendAt(d, "z120 Z120")
	mustDeploy(t, d, paidJoin{"left", 600, 600, 0}.topology())
	sendAt(d, "z125 Z125")
	mustDeploy(t, d, paidJoin{"left", 60, 60, 0}.topology())
	sendAt(d, "A130 B150 a160 b190 z2000 Z2000")
	expect(t, joinedSoFar(d), "a160+", "b190+B150")
}

func TestNoRecordGetsResultsThatExcludeEachOther(t *testing.T) {
	slow.Extra(t)
	for seed := range uint64(20) {
		random := rand.New(rand.NewPCG(seed, 0))
		kinds := []string{"inner", "left", "outer"}[seed%2:]
		anyJoin := func() paidJoin {
			minutes := []time.Duration{0, 3, 10, 40}
			return paidJoin{kinds[random.IntN(len(kinds))], minutes[random.IntN(4)], minutes[random.IntN(4)], minutes[random.IntN(2)]}
		}
		d := streamtest.New(t, anyJoin().topology(), streamtest.Partitions(2), streamtest.ManualCommit())
		var orders []string
		for now := 100; now < 200; now += 1 + random.IntN(3) {
			r := fmt.Sprint(string("abcdeABCDE"[random.IntN(10)]), now)
			sendAt(d, r)
			if r == strings.ToLower(r) {
				orders = append(orders, r)
			}
			for random.IntN(3) > 0 {
				[]func(){d.Commit, d.Commit, d.Crash, func() { mustDeploy(t, d, anyJoin().topology()) }}[random.IntN(4)]()
			}
		}
		sendAt(d, "z2000 Z2000")
		settle(d)
		d.EndInput()
		results := joinedSoFar(d)
		partners := map[string][]string{}
		for _, result := range results {
			order, payment, _ := strings.Cut(result, "+")
			partners[order] = append(partners[order], payment)
			partners[payment] = append(partners[payment], order)
		}
		for r, found := range partners {
			isRepeated := len(slices.Compact(slices.Clone(found))) < len(found)
			isAlsoUnmatched := len(found) > 1 && slices.Contains(found, "")
			if r != "" && (isRepeated || isAlsoUnmatched) {
				t.Errorf("seed %d: %s has several results in %q", seed, r, results)
			}
		}
		for _, order := range orders {
			if kinds[0] != "inner" && partners[order] == nil {
				t.Errorf("seed %d: %s has no result", seed, order)
			}
		}
	}
}

// The overdue order must reach its hour, although the watermark that the join's task has committed is far beyond that hour.
func TestWindowsAwaitTheResultsOfANarrowedJoin(t *testing.T) {
	program := func(after time.Duration) *topology.Topology {
		top := topology.New()
		paidJoin{"left", 0, after, 0}.add(top).GroupBy("all", func(string) string { return "all" }).
			Window(topology.Tumbling(time.Hour).Grace(0)).Count("hours", topology.OnWindowClose()).DropWindow().To(joinTotals)
		return top
	}
	d := streamtest.New(t, program(600), streamtest.Partitions(2))
	sendAt(d, "a10 b20 c30 z500 Z500")
	settle(d)
	mustDeploy(t, d, program(10))
	sendAt(d, "z501 Z501")
	settle(d)
	expectNewCounts(t, d.Output(joinTotals), 3)
}

// The deploy at minute 120 makes both orders overdue. By then, a row from minute 100 has outlived its ten minutes, so the lookup
// finds only the row from minute 115.
func TestOverdueResultsOfAJoinDoNotSetTimeBack(t *testing.T) {
	program := func(j paidJoin) *topology.Topology {
		top := topology.New()
		results := j.add(top)
		recent := results.ToTable("recent", topology.TTL(10*time.Minute))
		results.JoinTable(recent, func(_, row string) string { return row }).To(joinResults)
		return top
	}
	for name, c := range map[string]struct{ was, now paidJoin }{
		"narrower window": {paidJoin{"left", 0, 60, 0}, paidJoin{"left", 0, 1, 0}},
		"shorter grace":   {paidJoin{"left", 0, 1, 60}, paidJoin{"left", 0, 1, 0}},
		"same lag":        {paidJoin{"outer", 60, 60, 0}, paidJoin{"outer", 60, 1, 0}},
		"inner to left":   {paidJoin{"inner", 0, 60, 0}, paidJoin{"left", 0, 1, 0}},
	} {
		t.Run(name, func(t *testing.T) {
			d := streamtest.New(t, program(c.was))
			sendAt(d, "a100 b115 z120 Z120")
			mustDeploy(t, d, program(c.now))
			sendAt(d, "z121 Z121")
			expect(t, joinedSoFar(d), "b115+")
		})
	}
}

// countedJoin also counts the join's results by hour, after a repartition.
func countedJoin(j paidJoin) *topology.Topology {
	top := topology.New()
	results := j.add(top)
	results.To(joinResults)
	results.Filter(func(r string) bool { return !strings.Contains(strings.ToLower(r), "z") }).
		SelectKey(func(string) string { return "all" }).Repartition("all").GroupByKey().
		Window(topology.Tumbling(time.Hour).Grace(0)).Count("hours", topology.OnWindowClose()).DropWindow().To(joinTotals)
	return top
}

func TestWindowsCountEachResultOfAChangedJoin(t *testing.T) {
	joins := []paidJoin{{"inner", 0, 90, 0}, {"left", 0, 90, 0}, {"left", 0, 5, 0}, {"outer", 200, 90, 0}}
	for _, was := range joins {
		for _, now := range joins {
			d := streamtest.New(t, countedJoin(was), streamtest.ManualCommit())
			sendAt(d, "a10 b50 C55 d110 E115")
			settle(d)
			sendAt(d, "z145 Z145")
			d.CommitOnce() // the join's results are now in flight
			d.Crash()
			mustDeploy(t, d, countedJoin(now))
			sendAt(d, "f150 F151 g152 z2000 Z2000")
			settle(d)
			var counted int64
			for _, r := range d.Output(joinTotals).Read() {
				counted += r.Value
			}
			if results := joinedSoFar(d); int(counted) != len(results) {
				t.Errorf("from %v to %v: the windows have counted %d of %q", was, now, counted, results)
			}
		}
	}
}

func TestAWiderWindowDoesNotReachBeforeAJoinsStart(t *testing.T) {
	fromNow := topology.Version(2).FromNow()
	d := streamtest.New(t, paidJoin{"inner", 10, 10, 0}.topology())
	sendAt(d, "A99 z100 Z100")
	mustDeploy(t, d, paidJoin{"outer", 10, 10, 0}.topology(fromNow))
	mustDeploy(t, d, paidJoin{"outer", 60, 60, 0}.topology(fromNow))
	sendAt(d, "B105 a155 b155 z2000 Z2000")
	expect(t, joinedSoFar(d), "a155+", "b155+") // both have the previous window
}

func TestARebuildDoesNotPairWhatAnEarlierLeftJoinHasEmitted(t *testing.T) {
	d := streamtest.New(t, paidJoin{"left", 0, 10, 0}.topology())
	sendAt(d, "a100 z120 Z120")
	mustDeploy(t, d, paidJoin{"inner", 0, 10, 0}.topology())
	sendAt(d, "z140 Z140")
	wide := paidJoin{"inner", 0, 60, 0}.topology(topology.Version(2))
	if d.Deploy(wide) == nil {
		t.Fatal("a payment could still be paired with the unpaid order")
	}
	sendAt(d, "z200 Z200")
	mustDeploy(t, d, wide)
}

var joinStatus = topology.NewTopic("status", serde.String, serde.String, topology.Compacted())

// orderStatus writes the results of a left join to a compacted topic, and through a repartition to another one.
func orderStatus[O any](after time.Duration, opts ...topology.Option) *topology.Topology {
	type status struct {
		Order  O
		IsPaid bool
	}
	top := topology.New()
	results := top.From(topology.NewTopic("orders", serde.String, serde.JSON[O]())).
		LeftJoin("paid", top.From(joinPayments), topology.Within(after*time.Minute).Grace(0), func(o O, _ string, isPaid bool) status { return status{o, isPaid} })
	results.To(topology.NewTopic("status", serde.String, serde.JSON[status](), topology.Compacted()), opts...)
	results.Repartition("again").To(topology.NewTopic("results", serde.String, serde.JSON[status]()))
	return top
}

func TestOnlyAVersionRecomputesTheRowsOfAChangedJoin(t *testing.T) {
	type order struct{ Cents int64 }
	type tipped struct{ Cents, Tip int64 }
	d := streamtest.New(t, orderStatus[order](60))
	orders := d.Input(topology.NewTopic("orders", serde.String, serde.JSON[tipped]()))
	orders.Send("a", tipped{1, 2}, minute(100))
	sendAt(d, "A130")
	mustDeploy(t, d, orderStatus[order](10))
	orders.Send("z", tipped{}, minute(500))
	sendAt(d, "Z500")
	rows := func() (values []string) {
		for _, r := range d.Output(joinStatus).Read() {
			if r.Key == "a" {
				values = append(values, r.Value)
			}
		}
		return values
	}
	mustDeploy(t, d, orderStatus[tipped](10))
	expect(t, rows(), `{"Order":{"Cents":1},"IsPaid":true}`)
	mustDeploy(t, d, orderStatus[tipped](10, topology.Version(2)))
	expect(t, rows(), `{"Order":{"Cents":1,"Tip":2},"IsPaid":false}`, `{"Order":{"Cents":1},"IsPaid":true}`)
}

func TestARenamedJoinThatWouldStartEmptyNeedsFormerly(t *testing.T) {
	later := func(r *topology.Record[string, string]) time.Time { return r.Time.Add(time.Minute) }
	program := func(name string, opts ...topology.StoreOption) *topology.Topology {
		top := topology.New()
		pairs := top.From(joinOrders).Join(name, top.From(joinPayments), topology.Within(time.Hour).Grace(0), func(a, b string) string { return a + "+" + b }, opts...)
		pairs.To(joinResults)
		pairs.Delay("later", later).GroupByKey().Count("total").To(joinTotals) // a delay prevents a rebuild
		return top
	}
	d := streamtest.New(t, program("paid"))
	sendAt(d, "a100 z101 Z101")
	if err := d.Deploy(program("settled")); err == nil || !strings.Contains(err.Error(), `Formerly("paid")`) {
		t.Fatalf("got %v, want a refusal", err)
	}
	mustDeploy(t, d, program("settled", topology.Formerly("paid")))
	sendAt(d, "A110 z200 Z200")
	expect(t, joinedSoFar(d), "a100+A110")
}

// The fixed filter accepts the payment from minute 95. Of the same key's three waiting orders, that pays only the first two.
func TestARebuildPairsSomeWaitingRecordsAndLetsOthersWait(t *testing.T) {
	program := func(version int) *topology.Topology {
		top := topology.New()
		payments := top.From(joinPayments).Filter(func(p string) bool { return version > 1 || p != "A95" }, topology.Version(version))
		within := topology.Within(time.Hour).Before(10 * time.Minute).Grace(0)
		top.From(joinOrders).LeftJoin("paid", payments, within, func(a, b string, _ bool) string { return a + "+" + b }).To(joinResults)
		return top
	}
	d := streamtest.New(t, program(1))
	sendAt(d, "A95 a96 a105 a106 b106")
	mustDeploy(t, d, program(2))
	expect(t, joinedSoFar(d), "a105+A95", "a96+A95")
	sendAt(d, "B107 z2000 Z2000")
	expect(t, joinedSoFar(d), "a105+A95", "a106+", "a96+A95", "b106+B107")
}

// The join that starts from now lacks the payments from minute 99, so it would give the three orders no result. The rebuild
// restores the payments in time for the two orders that are still waiting.
func TestARebuildGivesResultsToRecordsThatWaitAfterFromNow(t *testing.T) {
	join := paidJoin{"left", 10, 10, 0}
	d := streamtest.New(t, join.topology())
	sendAt(d, "A99 C99 z100 Z100")
	mustDeploy(t, d, join.topology(topology.Version(2).FromNow()))
	sendAt(d, "c101 a105 b105 z113 Z113")
	expect(t, joinedSoFar(d))
	mustDeploy(t, d, join.topology(topology.Version(3)))
	sendAt(d, "z2000 Z2000")
	expect(t, joinedSoFar(d), "a105+A99", "b105+")
}

func TestARebuildDoesNotReopenAJoinsWindows(t *testing.T) {
	wide := paidJoin{"left", 0, 60, 0}
	d := streamtest.New(t, paidJoin{"left", 0, 10, 0}.topology())
	sendAt(d, "a100 z120 Z120")
	for range 2 { // together with the wider window, and right after it
		if err := d.Deploy(wide.topology(topology.Version(2))); err == nil || !strings.Contains(err.Error(), "change only the join") {
			t.Fatalf("got %v, want a refusal", err)
		}
		mustDeploy(t, d, wide.topology())
	}
	sendAt(d, "z200 Z200")
	mustDeploy(t, d, wide.topology(topology.Version(2)))
	sendAt(d, "z300 Z300")
	expect(t, joinedSoFar(d), "a100+")
}

func lastTotal(d *streamtest.Driver, key string) (total int64) {
	for _, r := range d.Output(joinTotals).Read() {
		if r.Key == key {
			total = r.Value
		}
	}
	return total
}

func TestARebuiltTotalContinuesWithARebuiltJoin(t *testing.T) {
	program := func(after time.Duration, version int) *topology.Topology {
		top := topology.New()
		paidJoin{"left", 0, after, 0}.add(top).GroupByKey().Count("total", topology.Version(version)).To(joinTotals)
		return top
	}
	d := streamtest.New(t, program(10, 1))
	sendAt(d, "a10 a100 z120 Z120")
	mustDeploy(t, d, program(60, 1))
	mustDeploy(t, d, program(60, 2))
	sendAt(d, "z300 Z300")
	if got := lastTotal(d, "a"); got != 2 {
		t.Errorf("the total is %d, want 2", got)
	}
}

// shopTotals adds up a number for each result of a left join whose orders have the type O.
func shopTotals[O any](number func(O) int64, opts ...topology.TableOption) *topology.Topology {
	top := topology.New()
	top.From(topology.NewTopic("orders", serde.String, serde.JSON[O]())).
		LeftJoin("paid", top.From(joinPayments), topology.Within(10*time.Minute).Grace(0), func(o O, _ string, _ bool) int64 { return number(o) }).
		GroupByKey().Aggregate("total", func(sum, n int64) int64 { return sum + n }, opts...).To(joinTotals)
	return top
}

func TestANewFieldAndAMigratedTotalAreRolledBack(t *testing.T) {
	type order struct{ Cents int64 }
	type tipped struct{ Cents, Tip int64 }
	previous := shopTotals(func(o order) int64 { return o.Cents })
	next := shopTotals(func(o tipped) int64 { return 100*o.Cents + o.Tip }, topology.Migrate(2, func(n int64) int64 { return 100 * n }))
	d := streamtest.New(t, previous)
	place := func(cents, at int64) {
		d.Input(topology.NewTopic("orders", serde.String, serde.JSON[tipped]())).Send("a", tipped{cents, 1}, minute(at))
	}
	place(1, 10)
	place(2, 100)
	mustDeploy(t, d, next)
	place(4, 200)
	sendAt(d, "Z200")
	if got := lastTotal(d, "a"); got != 300 {
		t.Errorf("the migrated total is %d, want 300", got)
	}
	mustDeploy(t, d, previous)
	sendAt(d, "A201")
	if got := lastTotal(d, "a"); got != 7 {
		t.Errorf("the total is %d after the rollback, want 7", got)
	}
}

// The rollback's rebuild continues from a snapshot of the join, in which the order from minute 100 is still waiting.
func TestATotalOfUnpaidOrdersIsRolledBack(t *testing.T) {
	totals := func(unit int64, opts ...topology.TableOption) *topology.Topology {
		top := topology.New()
		paidJoin{"left", 10, 10, 0}.add(top).GroupByKey().
			Aggregate("total", func(sum int64, _ string) int64 { return sum + unit }, opts...).To(joinTotals)
		return top
	}
	d := streamtest.New(t, totals(1))
	sendAt(d, "a10 a100 Z100")
	mustDeploy(t, d, totals(100, topology.Migrate(2, func(n int64) int64 { return 100 * n })))
	sendAt(d, "a200 Z200")
	if got := lastTotal(d, "a"); got != 200 {
		t.Errorf("the migrated total is %d, want 200", got)
	}
	mustDeploy(t, d, totals(1))
	sendAt(d, "z300 Z300")
	if got := lastTotal(d, "a"); got != 3 {
		t.Errorf("the total is %d after the rollback, want 3", got)
	}
}

func TestARemovedFieldCannotReturnWithAnotherType(t *testing.T) {
	type noted struct{ Cents, Note int64 }
	type plain struct{ Cents int64 }
	type texted struct {
		Cents int64
		Note  string
	}
	d := streamtest.New(t, shopTotals(func(o noted) int64 { return o.Cents }))
	d.Input(topology.NewTopic("orders", serde.String, serde.JSON[noted]())).Send("a", noted{1, 1}, minute(1))
	mustDeploy(t, d, shopTotals(func(o plain) int64 { return o.Cents }))
	if d.Deploy(shopTotals(func(o texted) int64 { return o.Cents })) == nil {
		t.Error("the join would fail on its stored order")
	}
}
