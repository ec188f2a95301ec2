package streamtest_test

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/leatlog/leat/stream/streamtest"
	"github.com/leatlog/leat/topology"
)

func expectAdvice(t *testing.T, err error, advice string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), advice) {
		t.Fatalf("got %v, want a refusal with %q", err, advice)
	}
}

func TestRefillMustNotDropRows(t *testing.T) {
	sumFrom := func(least int64, version topology.VersionOption) func(*topology.Topology, *totals) {
		group := func(n int64) string {
			if n < least {
				panic("too small")
			}
			return "all"
		}
		return func(_ *topology.Topology, table *totals) {
			table.GroupBy("all", group, topology.OnError(topology.Skip()), version).
				Aggregate("sum", func(sum, n int64) int64 { return sum + n }, func(sum, n int64) int64 { return sum - n }).To(reportTopic)
		}
	}
	a := newAccounts(t, sumFrom(0, topology.Version(1)))
	a.report = sumFrom(6, topology.Version(2))
	expectAdvice(t, a.Deploy(a.program(1)), `add topology.Version(2).FromRetained() to "all"`)
	a.report = sumFrom(6, topology.Version(2).FromRetained())
	a.deploy(1)
}

func TestNewOutputMustNotChangeItsStore(t *testing.T) {
	job := func(counted string, hasReport bool, options ...topology.WindowOption) *topology.Topology {
		top := topology.New()
		hours := top.From(shopSales).Filter(func(item string) bool { return item == counted }).
			GroupByKey().Window(topology.Tumbling(time.Hour).Grace(0)).Count("hours", options...)
		if hasReport {
			hours.Stream().Map(byShopAndHour).To(shopReport)
		}
		return top
	}
	a := reportingApp{streamtest.New(t, job("tea", false)), t}
	a.sell(1, "a", "tea")
	a.deploy(job("TEA", false), "")
	expectAdvice(t, a.Deploy(job("TEA", true)), "DiscardClosed")
	a.deploy(job("TEA", true, topology.DiscardClosed()), "")
}

// joinedTotals counts the sales in total and by hour, and fails on one item. With isJoined, the totals join a second table.
func joinedTotals(failing string, isJoined bool, ofTotal topology.TableOption, ofHours topology.VersionOption) *topology.Topology {
	return selling(func(top *topology.Topology, sales *soldItems) {
		byShop := sales.FilterRecord(func(r *topology.Record[string, string]) (bool, error) {
			if r.Value == failing {
				return false, errors.New("unknown item")
			}
			return true, nil
		}, topology.OnError(topology.Skip())).GroupByKey()
		byShop.Window(topology.Tumbling(time.Hour).Grace(0)).Count("hours", ofHours)
		sold := byShop.Aggregate("sold", func(n int64, _ string) int64 { return n + 1 }, ofTotal)
		factors := top.From(shopFactors).ToTable("factor")
		if isJoined {
			sold = sold.JoinForeign("weighted", factors, func(int64) string { return "all" }, func(n, factor int64) int64 { return n * factor })
		}
		sold.To(shopReport)
	})
}

func TestRefillIgnoresFailuresInAnotherStoresReplay(t *testing.T) {
	v := topology.Version
	a := startSelling(t, joinedTotals("", true, v(1), v(1)))
	a.Input(shopFactors).Send("all", 3, time.Unix(0, 0))
	expectAdvice(t, a.Deploy(joinedTotals("test", true, inCents, v(2))), `FromRetained() to "hours"`)
	a.deploy(joinedTotals("test", true, inCents, v(2).FromRetained()), "refill weighted")
	a.expectReport("a=600 b=300")
}

func TestNewRefilledStoreInheritsEarlierFailures(t *testing.T) {
	v := topology.Version
	a := startSelling(t, joinedTotals("test", false, v(1), v(1)))
	a.Input(shopFactors).Send("all", 3, time.Unix(0, 0))
	a.deploy(joinedTotals("test", true, inCents, v(1)), "refill weighted")
	a.deploy(joinedTotals("test", true, v(3), v(1)), "rebuild weighted")
	a.expectReport("a=3")
}
