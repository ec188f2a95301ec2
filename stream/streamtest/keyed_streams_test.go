package streamtest_test

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/leatlog/leat/stream/internal/lifecycle/deploy"
	"github.com/leatlog/leat/stream/streamtest"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

type (
	soldItems = topology.Stream[string, string]
	itemSizes = topology.Stream[string, int64]
)

var shopFactors = topology.NewTopic("factors", serde.String, serde.Int64, topology.Compacted())

func selling(write func(*topology.Topology, *soldItems)) *topology.Topology {
	top := topology.New()
	write(top, top.From(shopSales))
	return top
}

// sizes multiplies each item's length by a version number.
func sizes(sales *soldItems, version int) *itemSizes {
	return sales.MapValues(func(item string) int64 { return int64(len(item) * version) }, topology.Version(version))
}

func timesFactor(top *topology.Topology, numbers *itemSizes) *itemSizes {
	return numbers.JoinTable(top.From(shopFactors).ToTable("factor"), func(n, factor int64) int64 { return n * factor })
}

func startSelling(t *testing.T, top *topology.Topology) reportingApp {
	a := reportingApp{streamtest.New(t, top), t}
	a.sell(1, "a", "tea", "test")
	a.sell(1, "b", "test")
	return a
}

func TestStreamIsFilledCorrectedAndRestored(t *testing.T) {
	peeked := 0
	program := func(version int, hasReport bool) *topology.Topology {
		return selling(func(_ *topology.Topology, sales *soldItems) {
			isReal := func(item string) bool { return version == 1 || item != "test" }
			fix := topology.Version(version)
			if version > 1 {
				fix = fix.FromRetained()
			}
			results := sizes(sales.Filter(isReal, fix), version).Peek(func(int64) { peeked++ })
			results.To(shopEvents)
			if hasReport {
				results.To(shopReport)
			}
		})
	}
	a := startSelling(t, program(1, false))
	a.deploy(program(1, true), "fill topic report new; receives the results of the retained input")
	a.expectReport("a=4 b=4")
	a.deploy(program(2, true), "rows are deleted if filter")
	a.expectReport("a=6")
	a.deploy(program(2, true), "the one that ran last")
	a.deploy(program(1, true), "correct topic report")
	a.expectReport("a=4 b=4")
	if events := len(a.records(shopEvents.Name)); events != 3 || peeked != 3 {
		t.Errorf("got %d events and %d calls of Peek, want 3 of each", events, peeked)
	}
}

func TestCurrentRowsOverwriteAStreamOnlyWithConsent(t *testing.T) {
	program := func(version int, opts ...topology.Option) *topology.Topology {
		return selling(func(top *topology.Topology, sales *soldItems) {
			timesFactor(top, sizes(sales, version)).To(shopReport, opts...)
		})
	}
	a := reportingApp{streamtest.New(t, program(1)), t}
	a.Input(shopFactors).Send("a", 10, time.Unix(0, 0))
	a.sell(1, "a", "tea")
	a.Input(shopFactors).Send("a", 100, time.Unix(7200, 0))
	a.deploy(program(2), "give the output topology.Version(2).FromRetained()")
	a.deploy(program(1), "continue topic report")
	a.expectReport("a=30")

	consent := topology.Version(2).FromRetained()
	a.deploy(program(2, consent), "joined with the current rows of topic factors")
	a.expectReport("a=600")
	a.deploy(program(3, consent), "give the output topology.Version(3).FromRetained()")
	a.expectReport("a=600")
}

// The collector needs all input, while the total must only receive the records since the deploy.
func TestRollbackCollectsBesideAStoreThatCatchesUp(t *testing.T) {
	program := func(version int) *topology.Topology {
		return selling(func(_ *topology.Topology, sales *soldItems) {
			results := sizes(sales, version)
			results.To(shopReport)
			results.GroupByKey().Sum("total", topology.Identity)
		})
	}
	a := startSelling(t, program(1))
	a.deploy(program(2), "correct topic report")
	a.sell(2, "a", "coffee")
	a.deploy(program(1), "rebuild total continues from the rows")
	a.expectReport("a=6 b=4")
	if total, _ := a.Store("total", serde.String, serde.Int64).Get("a"); total != 13 {
		t.Errorf("the total is %d, want 13", total)
	}
}

func TestForeignJoinWithANewInputKeepsItsOutput(t *testing.T) {
	plain := selling(func(_ *topology.Topology, sales *soldItems) { sales.GroupByKey().Count("sold").To(shopReport) })
	a := startSelling(t, plain)
	a.cluster().Log[shopFactors.Name] = append(a.cluster().Log[shopFactors.Name], a.records(shopReport.Name))
	a.deploy(selling(func(top *topology.Topology, sales *soldItems) {
		factorOf := func(sold int64) string { return map[int64]string{1: "unknown", 2: "a"}[sold] }
		sales.GroupByKey().Count("sold").
			JoinForeign("weighted", top.From(shopFactors).ToTable("factor"), factorOf, func(n, factor int64) int64 { return n * factor }).To(shopReport)
	}), "correct topic report")
	a.expectReport("a=4")
	a.deploy(plain, "correct topic report")
	a.expectReport("a=2 b=1")
}

func TestStreamJoinsOneMoreTable(t *testing.T) {
	plain := selling(func(_ *topology.Topology, sales *soldItems) { sizes(sales, 1).To(shopReport) })
	a := startSelling(t, plain)
	a.cluster().Log[shopFactors.Name] = append(a.cluster().Log[shopFactors.Name], a.records(shopReport.Name))
	a.deploy(selling(func(top *topology.Topology, sales *soldItems) {
		timesFactor(top, sizes(sales, 2)).To(shopReport)
	}), "all of the new input factors")
	a.expectReport("a=32 b=32")
	a.deploy(plain, "correct topic report")
	a.expectReport("a=4 b=4")
}

func TestRemediesForAStreamThatIsNotCorrected(t *testing.T) {
	failing := func(sales *soldItems) *itemSizes {
		return sizes(sales.FilterRecord(func(r *topology.Record[string, string]) (bool, error) {
			if r.Value == "test" {
				return false, errors.New("unknown format")
			}
			return true, nil
		}, topology.OnError(topology.Skip())), 2)
	}
	for advice, c := range map[string]struct {
		first, remedied func(*soldItems)
		want            string
	}{
		"to compute the past results again, give the output topology.Version(3).FromRetained()": {
			func(s *soldItems) { sizes(s, 2).To(shopReport, topology.Version(2).FromNow()) },
			func(s *soldItems) { sizes(s, 2).To(shopReport, topology.Version(3).FromRetained()) }, "a=8 b=8",
		},
		"Merge their streams": {
			func(s *soldItems) { sizes(s, 2).To(shopReport); sizes(s, 2).To(shopReport) },
			func(s *soldItems) { sizes(s, 2).Merge(sizes(s, 2)).To(shopReport, topology.Version(2)) }, "a=8 b=8",
		},
		"2 records that the app had processed fail": {
			func(s *soldItems) { failing(s).To(shopReport) },
			func(s *soldItems) { failing(s).To(shopReport, topology.Version(2).FromRetained()) }, "a=6 b=4",
		},
	} {
		a := startSelling(t, selling(func(_ *topology.Topology, s *soldItems) { sizes(s, 1).To(shopReport) }))
		planned := a.deploy(selling(func(_ *topology.Topology, s *soldItems) { c.first(s) }), "topic report")
		if said := planned + strings.Join(deploy.LastFindings(a.cluster().Manifest), "\n"); !strings.Contains(said, advice) {
			t.Errorf("%q is missing from %s", advice, said)
		}
		a.expectReport("a=4 b=4")
		a.deploy(selling(func(_ *topology.Topology, s *soldItems) { c.remedied(s) }), "correct topic report")
		a.expectReport(c.want)
	}
}

func TestLaterDeployRespectsAnEarlierFromNow(t *testing.T) {
	program := func(factor int64, ofFactor, ofOutput topology.VersionOption) *topology.Topology {
		return selling(func(_ *topology.Topology, sales *soldItems) {
			sales.MapValues(func(item string) int64 { return int64(len(item)) * factor }, ofFactor).To(shopReport, ofOutput)
		})
	}
	first := topology.Version(1)
	fromNow := topology.Version(2).FromNow()
	a := startSelling(t, program(1, first, first))
	a.deploy(program(10, fromNow, first), "continue topic report")
	a.deploy(program(10, fromNow, topology.Version(2)), "an earlier deploy has kept its older rows")
	a.expectReport("a=4 b=4")
	a.deploy(program(10, fromNow, topology.Version(3).FromRetained()), "correct topic report")
	a.expectReport("a=40 b=40")
}

func TestFixedFilterDeletesNothingWithoutConsent(t *testing.T) {
	program := func(version int) *topology.Topology {
		return selling(func(_ *topology.Topology, sales *soldItems) {
			sizes(sales.Filter(func(item string) bool { return item == "tea" }, topology.Version(version)), 1).To(shopReport)
		})
	}
	a := startSelling(t, program(1))
	a.deploy(program(2), "they may stem from another writer")
	for _, r := range a.records(shopReport.Name) {
		if string(r.Key) != "a" {
			t.Errorf("the deploy has touched the row %q, which this output has never written", r.Key)
		}
	}
}

func TestFixedFilterDeletesRowsBeyondARepartitionAndADistinct(t *testing.T) {
	program := func(filters bool) *topology.Topology {
		return selling(func(_ *topology.Topology, sales *soldItems) {
			if filters {
				sales = sales.Filter(func(item string) bool { return item != "test" }, topology.Version(2))
			}
			sales = sales.Repartition("again")
			sales.GroupByKey().Count("sold")
			sizes(sales.Distinct("once", time.Hour).Repartition("once-more"), 1).To(shopReport)
		})
	}
	a := startSelling(t, program(false))
	a.expectReport("a=3 b=4")
	a.deploy(program(true), "a rollback can restore a row only while its input is retained")
	a.expectReport("a=3")
	if sold, found := a.Store("sold", serde.String, serde.Int64).Get("b"); found {
		t.Errorf("the count has received %d rejected records", sold)
	}
}

func TestRekeyedTableKeepsItsLatestUpdate(t *testing.T) {
	program := func(version int) *topology.Topology {
		return selling(func(_ *topology.Topology, sales *soldItems) {
			last := sales.ToTable("items").Stream().Map(func(_, item string) (string, string) { return "last", item })
			sizes(last, version).To(shopReport)
		})
	}
	a := startSelling(t, program(1))
	a.sell(2, "a", "coffee")
	a.deploy(program(10), "correct topic report")
	a.expectReport("last=60")
}

func reporting[V any](amount func(V) int64, version topology.VersionOption) *topology.Topology {
	top := topology.New()
	top.From(topology.NewTopic(shopSales.Name, serde.String, serde.JSON[V]())).MapValues(amount).To(shopReport, version)
	return top
}

func TestRenamedFieldDoesNotZeroOlderRows(t *testing.T) {
	type before struct{ Amount int64 }
	type after struct{ Total int64 }
	type both struct{ Amount, Total int64 }
	total := func(s after) int64 { return s.Total }
	a := reportingApp{streamtest.New(t, reporting(func(s before) int64 { return s.Amount }, topology.Version(1))), t}
	a.sell(1, "a", `{"Amount": 1}`)
	a.deploy(reporting(total, topology.Version(1)), "")
	a.sell(1, "b", `{"Total": 2}`)
	a.deploy(reporting(total, topology.Version(2)), `no longer reads the field "Amount"`)
	a.expectReport("a=1 b=2")
	a.deploy(reporting(func(s both) int64 { return 100 * (s.Amount + s.Total) }, topology.Version(3)), "correct topic report")
	a.expectReport("a=100 b=200")
	a.deploy(reporting(total, topology.Version(4).FromRetained()), "correct topic report")
	a.expectReport("a=0 b=2")
}

func TestTableIsCorrectedThroughItsStream(t *testing.T) {
	peeked := 0
	program := func(version int) *topology.Topology {
		return selling(func(_ *topology.Topology, sales *soldItems) {
			sales.GroupByKey().Count("sold").Stream().Peek(func(int64) { peeked++ }).
				Map(func(shop string, n int64) (string, int64) { return "shop-" + shop, n * int64(version) }, topology.Version(version)).To(shopReport)
		})
	}
	a := startSelling(t, program(1))
	a.deploy(program(10), "receives all rows of store sold")
	a.expectReport("shop-a=20 shop-b=10")
	if peeked != 3 {
		t.Errorf("got %d calls of Peek, want 3", peeked)
	}
}

func TestPastValuesOfATotalNeedItsRebuild(t *testing.T) {
	program := func(ofTotal, ofOutput int) *topology.Topology {
		return selling(func(_ *topology.Topology, sales *soldItems) {
			sales.GroupByKey().Count("sold", topology.Version(ofTotal)).Stream().Repartition("again").
				MapValues(func(n int64) int64 { return n * int64(ofOutput) }, topology.Version(ofOutput)).To(shopReport)
		})
	}
	a := startSelling(t, program(1, 1))
	a.deploy(program(1, 10), `raise the topology.Version of "sold"`)
	a.expectReport("a=2 b=1")
	a.deploy(program(2, 10), "correct topic report")
	a.expectReport("a=20 b=10")
}

func TestWindowsThatNoStoreKeepsAreCorrected(t *testing.T) {
	t.Run("behind a lookup", func(t *testing.T) {
		program := func(version int, opts ...topology.Option) *topology.Topology {
			return selling(func(top *topology.Topology, sales *soldItems) {
				hours := sizes(sales, version).GroupByKey().Window(topology.Tumbling(time.Hour).Grace(0)).
					Reduce("hours", func(a, b int64) int64 { return a + b }, topology.OnWindowClose())
				hours.Stream().Map(byShopAndHour).Repartition("by-row").
					LeftJoinTable(top.From(shopEvents).ToTable("bonus"), func(n, bonus int64, _ bool) int64 { return n + bonus }).To(shopReport, opts...)
			})
		}
		a := startSelling(t, program(1))
		a.Input(shopEvents).Send("a1", 100, time.Unix(3601, 0))
		a.sell(5, "a", "tea")
		if planned := a.deploy(program(2), "the output would keep this program's results"); !strings.Contains(planned, "warning: operator") {
			t.Errorf("the warning isn't labeled as one: %s", planned)
		}
		a.expectReport("a1=114 b1=8")
		a.deploy(program(1), "continue topic report")
		a.deploy(program(1, topology.Version(2)), "correct topic report")
		a.expectReport("a1=107 b1=4")
	})
	t.Run("sliced", func(t *testing.T) {
		program := func(version int) *topology.Topology {
			return selling(func(_ *topology.Topology, sales *soldItems) {
				sales.GroupByKey().Window(topology.Hopping(2*time.Hour, time.Hour).Grace(0)).Count("hours", topology.OnWindowClose()).
					MapValues(func(n int64) int64 { return n * int64(version) }, topology.Version(version)).Stream().Map(byShopAndHour).To(shopReport)
			})
		}
		a := startSelling(t, program(1))
		a.sell(5, "a", "tea")
		a.deploy(program(10), "receives the results of the retained input")
		a.expectReport("a0=20 a1=20 b0=10 b1=10")
		a.deploy(program(1), "correct topic report")
		a.expectReport("a0=2 a1=2 b0=1 b1=1")
	})
}

func TestPlanWarnsIfANewOperatorCanRepeatFinalResults(t *testing.T) {
	program := func(name string, size time.Duration) *topology.Topology {
		return selling(func(_ *topology.Topology, sales *soldItems) {
			sales.GroupByKey().Window(topology.Tumbling(size).Grace(0)).Count(name, topology.OnWindowClose()).Stream().Map(byShopAndHour).To(shopEvents)
		})
	}
	a := startSelling(t, program("hours", time.Hour))
	renamed := program("days", 24*time.Hour)
	renamed.Dropped("hours")
	a.deploy(renamed, "the first results can overlap")
}
