package lifecycle_test

import (
	"time"

	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
	"github.com/leatlog/leat/topology/sink/postgres"
	"github.com/leatlog/leat/topology/source/pgsource"
)

// shopJob is one version of the job in TestOrdinaryChanges. The zero value is the first version.
type shopJob struct {
	// These fields stand for edits to the job's functions, types and operators.
	hasAverage, hasLargest, dropsTests, hasReport, hasDistinct bool
	addsTax, hasLatest, usesMillicents, joinsRegions           bool

	// These are the only extra lines that the edits need.
	hoursVersion, reportVersion topology.VersionOption
	totalsMigration             topology.TableOption
}

// shopOrder is keyed by its number. Its producer has renamed Count to Quantity at some point.
type shopOrder struct {
	Number                 int64
	Shop, Product, Channel string
	Count, Quantity        int64
}

type shopProduct struct{ Cents, Stock int64 }

type shopSale struct {
	Number, Cents int64
	Shop, Product string
}

// The stored types, and their successors.
type (
	sums            struct{ Orders, Amount int64 }
	sumsWithLargest struct{ Orders, Amount, Largest int64 }
	sumsWithLatest  struct{ Orders, Amount, Latest int64 }
)

func addLatest(s sums) sumsWithLatest { return sumsWithLatest{Orders: s.Orders, Amount: s.Amount} }

func toMillicents(s sumsWithLatest) sumsWithLatest {
	s.Amount *= 1000
	return s
}

const shopSchema = `
	CREATE TABLE hours (name text, hour bigint, orders bigint, amount bigint, largest bigint, PRIMARY KEY (name, hour));
	CREATE TABLE report (name text, hour bigint, orders bigint, PRIMARY KEY (name, hour));
	CREATE TABLE totals (name text PRIMARY KEY, orders bigint, amount bigint, average bigint, latest bigint);
	CREATE TABLE revenue (name text PRIMARY KEY, amount bigint);
	CREATE TABLE directory (id bigint PRIMARY KEY, region_id bigint, tax bigint);

	CREATE TABLE regions (id bigint PRIMARY KEY, tax bigint);
	CREATE TABLE shops (id bigint PRIMARY KEY, region_id bigint);
	CREATE TABLE clerks (id bigserial PRIMARY KEY, shop_id bigint);
	INSERT INTO regions SELECT id, id FROM generate_series(0, 20) id;
	INSERT INTO shops VALUES (0, 0), (1, 1), (2, 2)`

// The key columns of the sinks' tables.
type (
	ByName struct {
		Name string `db:",key"`
	}
	ByHour struct {
		Name string `db:",key"`
		Hour int64  `db:",key"`
	}
)

type hourKey = topology.WindowedKey[string]

func byHour(k hourKey) ByHour { return ByHour{k.Key, int64(k.StartTime().Sub(shopOpening).Hours())} }

// topology returns the job, which calls onRead for each order, except in a rebuild.
func (j shopJob) topology(database string, onRead func(shopOrder)) *topology.Topology {
	t := topology.New(topology.OnError(topology.DeadLetter("malformed")))
	products := t.From(topology.NewTopic("products", serde.String, serde.JSON[shopProduct]())).ToTable("products")
	orders := t.From(topology.NewTopic("orders", serde.String, serde.JSON[shopOrder]())).Peek(onRead)
	if j.hasDistinct {
		orders = orders.Distinct("seen", 10*time.Minute)
	}
	sales := orders.Filter(j.isReal).SelectKey(func(o shopOrder) string { return o.Product }).Repartition("by-product").JoinTable(products, j.price)
	byShop := sales.GroupBy("by-shop", func(s shopSale) string { return s.Shop })
	j.addHours(byShop.Window(topology.Tumbling(time.Hour).Grace(0)), database)
	j.addTotals(byShop, database)
	if j.hasReport {
		j.addReport(sales, database)
	}
	j.addDirectory(t, database)
	return t
}

func (j shopJob) isReal(o shopOrder) bool {
	if j.dropsTests {
		return o.Channel != "test"
	}
	return o.Channel != "TEST"
}

func (j shopJob) price(o shopOrder, p shopProduct) shopSale {
	quantity := o.Quantity
	if !j.hasLatest { // later versions have forgotten the old format
		quantity += o.Count
	}
	return shopSale{Number: o.Number, Cents: quantity * p.Cents, Shop: o.Shop, Product: o.Product}
}

func (s sums) add(next shopSale) sums { return sums{s.Orders + 1, s.Amount + next.Cents} }

func (j shopJob) addHours(windows *topology.WindowedGroup[string, shopSale], database string) {
	if !j.hasLargest {
		type row struct {
			ByHour
			Orders, Amount int64
		}
		toRow := func(k hourKey, s sums) row { return row{byHour(k), s.Orders, s.Amount} }
		windows.Aggregate("hours", sums.add).ToSink("hour-rows", postgres.Upsert(database, "hours", toRow))
		return
	}
	add := func(s sumsWithLargest, next shopSale) sumsWithLargest {
		if j.addsTax {
			s.Amount += next.Cents / 10
		}
		return sumsWithLargest{s.Orders + 1, s.Amount + next.Cents, max(s.Largest, next.Cents)}
	}
	type row struct {
		ByHour
		Orders, Amount, Largest int64
	}
	toRow := func(k hourKey, s sumsWithLargest) row { return row{byHour(k), s.Orders, s.Amount, s.Largest} }
	windows.Aggregate("hours", add, j.hoursVersion).ToSink("hour-rows", postgres.Upsert(database, "hours", toRow))
}

func (j shopJob) addReport(sales *topology.Stream[string, shopSale], database string) {
	type row struct {
		ByHour
		Orders int64
	}
	toRow := func(k hourKey, orders int64) row { return row{byHour(k), orders} }
	sales.GroupByKey().Window(topology.Tumbling(time.Hour).Grace(0)).Count("report", topology.OnWindowClose(), j.reportVersion).
		ToSink("report-rows", postgres.Upsert(database, "report", toRow))
}

func (j shopJob) addTotals(byShop *topology.Grouped[string, shopSale], database string) {
	if j.hasLatest {
		j.addTotalsWithLatest(byShop, database)
		return
	}
	type row struct {
		ByName
		Orders, Amount int64
	}
	type rowWithAverage struct {
		ByName
		Orders, Amount, Average int64
	}
	target := postgres.Upsert(database, "totals", func(shop string, s sums) row { return row{ByName{shop}, s.Orders, s.Amount} })
	if j.hasAverage {
		target = postgres.Upsert(database, "totals", func(shop string, s sums) rowWithAverage {
			return rowWithAverage{ByName{shop}, s.Orders, s.Amount, s.Amount / max(1, s.Orders)}
		})
	}
	totals := byShop.Aggregate("totals", sums.add)
	totals.ToSink("total-rows", target)
	addRevenue(totals.MapValues(func(s sums) int64 { return s.Amount }), database)
}

func (j shopJob) addTotalsWithLatest(byShop *topology.Grouped[string, shopSale], database string) {
	add := func(s sumsWithLatest, next shopSale) sumsWithLatest {
		amount := next.Cents
		if j.usesMillicents {
			amount *= 1000
		}
		return sumsWithLatest{s.Orders + 1, s.Amount + amount, max(s.Latest, next.Number)}
	}
	type row struct {
		ByName
		Orders, Amount, Average, Latest int64
	}
	toRow := func(shop string, s sumsWithLatest) row {
		return row{ByName{shop}, s.Orders, s.Amount, s.Amount / max(1, s.Orders), s.Latest}
	}
	totals := byShop.Aggregate("totals", add, j.totalsMigration)
	totals.ToSink("total-rows", postgres.Upsert(database, "totals", toRow))
	addRevenue(totals.MapValues(func(s sumsWithLatest) int64 { return s.Amount }), database)
}

// addRevenue derives the sum over all shops from their totals.
func addRevenue(amounts *topology.Table[string, int64], database string) {
	type row struct {
		ByName
		Amount int64
	}
	toRow := func(name string, amount int64) row { return row{ByName{name}, amount} }
	amounts.GroupBy("together", func(int64) string { return "all" }).
		Reduce("revenue", func(a, b int64) int64 { return a + b }, func(a, b int64) int64 { return a - b }).
		ToSink("revenue-rows", postgres.Upsert(database, "revenue", toRow))
}

// addDirectory joins PostgreSQL tables.
func (j shopJob) addDirectory(t *topology.Topology, database string) {
	type (
		clerk       struct{ ShopID int64 }
		shop        struct{ RegionID int64 }
		region      struct{ Tax int64 }
		locatedShop struct{ RegionID, Tax int64 }
	)
	clerks := t.TableFromSource("clerks", pgsource.Table[int64, clerk](database, "clerks"))
	shops := t.TableFromSource("shops", pgsource.Table[int64, shop](database, "shops"))
	shopOf := func(c clerk) int64 { return c.ShopID }
	if !j.joinsRegions {
		type row struct {
			ID       int64 `db:",key"`
			RegionID int64
		}
		clerks.JoinForeign("directory", shops, shopOf, func(_ clerk, s shop) shop { return s }).
			ToSink("directory-rows", postgres.Upsert(database, "directory", func(id int64, s shop) row { return row{id, s.RegionID} }))
		return
	}
	type row struct {
		ID            int64 `db:",key"`
		RegionID, Tax int64
	}
	regions := t.TableFromSource("regions", pgsource.Table[int64, region](database, "regions"))
	located := shops.JoinForeign("located", regions, func(s shop) int64 { return s.RegionID },
		func(s shop, r region) locatedShop { return locatedShop{s.RegionID, r.Tax} })
	clerks.JoinForeign("directory", located, shopOf, func(_ clerk, s locatedShop) locatedShop { return s }).
		ToSink("directory-rows", postgres.Upsert(database, "directory", func(id int64, s locatedShop) row { return row{id, s.RegionID, s.Tax} }))
}
