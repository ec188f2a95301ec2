package lifecycle_test

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/leatlog/leat/internal/testenv/await"
)

// This file computes a shopJob's results without Leat, and compares them with the database. Only two facts depend on
// timing: which release has read an order, and when a rebuild has loaded the current prices.

// release is one rollout of a job.
type release struct {
	job shopJob
	// replaces names the store that the release rebuilds or migrates, or is "".
	replaces string
	isUndo   bool

	number   int
	previous *release
	// pricedAt is the order whose prices the release's rebuild has used for all earlier orders.
	pricedAt int64
}

// contribution is what an order adds to a store.
type contribution struct{ times, cents int64 }

func (j shopJob) sell(o placedOrder, prices shopCatalog) contribution {
	s := contribution{times: 1, cents: o.quantity * prices.cents[o.product]}
	switch {
	case o.isTest && j.dropsTests:
		s.times = 0
	case o.isSentTwice && !j.hasDistinct:
		s.times = 2
	}
	return s
}

// contributionTo returns what an order has added to one of a release's stores.
func (r *shopRig) contributionTo(store string, of *release, o placedOrder) contribution {
	reader := r.release.number
	if number, wasRead := r.readers.Load(o.number); wasRead {
		reader = number.(int)
	}
	isMigrated := store == "totals" && !of.isUndo
	switch {
	case reader >= of.number:
		return of.job.sell(o, o.catalog)
	case store != of.replaces, isMigrated:
		return r.contributionTo(store, of.previous, o)
	case of.isUndo && reader < of.previous.number: // the retired store includes the order
		return r.contributionTo(store, of.previous.previous, o)
	}
	return of.job.sell(o, r.placed[max(o.number, of.pricedAt)].catalog)
}

// rowKey identifies a row in the database. hour is allTime in the tables without windows.
type rowKey struct {
	table, name string
	hour        int64
}

const allTime = -1

// columns has a row's values, apart from NULLs.
type columns map[string]int64

type results map[rowKey]columns

func (all results) row(table, name string, hour int64) columns {
	key := rowKey{table, name, hour}
	if all[key] == nil {
		all[key] = columns{}
	}
	return all[key]
}

// includes reports whether a stored row has all computed values. It may also have columns that only other versions write.
func (c columns) includes(computed columns) bool {
	for name, want := range computed {
		if got, found := c[name]; !found || got != want {
			return false
		}
	}
	return (c == nil) == (computed == nil)
}

// addOrder updates the computed results for one more order.
func (r *shopRig) addOrder(all results, o placedOrder) {
	job := r.release.job
	hourly := r.contributionTo("hours", r.release, o)
	for range hourly.times {
		row := all.row("hours", o.shop, o.hour())
		row["orders"]++
		row["amount"] += hourly.cents
		if job.addsTax {
			row["amount"] += hourly.cents / 10
		}
		if job.hasLargest {
			row["largest"] = max(row["largest"], hourly.cents)
		}
	}
	if times := r.contributionTo("report", r.release, o).times; job.hasReport && times > 0 {
		all.row("report", fmt.Sprint(o.product), o.hour())["orders"] += times
	}
	total := r.contributionTo("totals", r.release, o)
	if job.usesMillicents {
		total.cents *= 1000
	}
	for range total.times {
		all.row("revenue", "all", allTime)["amount"] += total.cents
		row := all.row("totals", o.shop, allTime)
		row["orders"]++
		row["amount"] += total.cents
		if job.hasAverage {
			row["average"] = row["amount"] / row["orders"]
		}
		if job.hasLatest && o.shop == closedShop {
			row["latest"] = 0 // from the migration
		} else if job.hasLatest {
			row["latest"] = o.number
		}
	}
}

func (j shopJob) setDirectory(all results, c shopCatalog) {
	regions := [...]int64{0, c.movingRegion, 2}
	taxes := [...]int64{c.risingTax, c.movingRegion, 2}
	for clerk := int64(1); clerk <= c.clerks; clerk++ {
		row := all.row("directory", fmt.Sprint(clerk), allTime)
		row["region_id"] = regions[clerk%3]
		if j.joinsRegions {
			row["tax"] = taxes[clerk%3]
		}
	}
}

// readResults returns the contents of all sinks' tables.
func (r *shopRig) readResults() results {
	var tables []string
	for _, table := range []string{"hours", "report", "totals", "revenue", "directory"} {
		tables = append(tables, fmt.Sprintf("SELECT '%s' AS sink, to_jsonb(t) AS fields FROM %[1]s t", table))
	}
	cells := r.database.Query(r, fmt.Sprintf(`SELECT sink, coalesce(fields->>'name', fields->>'id'), coalesce(fields->>'hour', '%d'), key, value
		FROM (%s) sinks, jsonb_each_text(fields - 'name' - 'id' - 'hour') WHERE value IS NOT NULL`, allTime, strings.Join(tables, " UNION ALL ")))
	all := results{}
	if cells == "[]" {
		return all
	}
	for cell := range strings.SplitSeq(strings.Trim(cells, "[]"), "] [") {
		var table, name, column string
		var hour, value int64
		get(fmt.Sscan(cell, &table, &name, &hour, &column, &value))(r)
		all.row(table, name, hour)[column] = value
	}
	return all
}

// completeFrom returns a time from which a rebuild must treat the orders as complete. Leat samples the oldest 5% of each
// partition's records. A deleted record may be from as late as the end of the sample's last hour, and Distinct needs ten more minutes.
func (r *shopRig) completeFrom() time.Duration {
	if r.expiredUntil == 0 {
		return 0
	}
	sampledUntil := r.expiredUntil + (r.now()-r.expiredUntil)/15 + 20*time.Minute
	complete := sampledUntil.Truncate(time.Hour) + time.Hour
	if r.release.job.hasDistinct {
		complete += 10 * time.Minute
	}
	return complete
}

// expectation says what the database must hold, although orders keep arriving.
type expectation struct {
	// Each row must have the result of all orders up to lastOrder, or up to some later one.
	lastOrder placedOrder
	// An hour that begins before completeFrom may stay as it was instead. It must never get a partial result.
	completeFrom time.Duration
}

// wrongRows describes the stored rows that don't meet an expectation. It also returns the results of all orders so far.
func (r *shopRig) wrongRows(stored results, e expectation) (wrong []string, computed results) {
	computed = results{}
	for _, o := range r.placed[:e.lastOrder.number+1] {
		r.addOrder(computed, o)
	}
	r.release.job.setDirectory(computed, e.lastOrder.catalog)
	unmatched := slices.Concat(slices.Collect(maps.Keys(computed)), slices.Collect(maps.Keys(stored)))
	matches := func(key rowKey) bool { return stored[key].includes(computed[key]) }
	matchesSoFar := func(key rowKey) bool { return key.table != "report" && matches(key) } // the report has only final results
	for _, o := range r.placed[e.lastOrder.number+1:] {
		unmatched = slices.DeleteFunc(unmatched, matchesSoFar)
		r.addOrder(computed, o)
		r.release.job.setDirectory(computed, o.catalog)
	}
	for _, key := range unmatched {
		if !matches(key) && !r.mayBeOutdated(key, stored[key], e) {
			wrong = append(wrong, fmt.Sprintf("%v is %v, want %v", key, stored[key], computed[key]))
		}
	}
	slices.Sort(wrong)
	return slices.Compact(wrong), computed
}

func (r *shopRig) mayBeOutdated(key rowKey, row columns, e expectation) bool {
	switch {
	case key.hour == allTime:
		return false
	case key.table == "report" && !r.release.job.hasReport:
		return true
	case key.table == "report" && key.hour >= e.lastOrder.hour():
		return row == nil
	}
	isAsBefore := maps.Equal(row, r.lastStored[key]) || row.includes(r.lastComputed[key])
	return time.Duration(key.hour)*time.Hour < e.completeFrom && isAsBefore
}

// expectResults waits until the database has the current release's results. It sets the release's pricedAt to the moment
// in the rollout that explains them.
func (r *shopRig) expectResults() {
	r.Helper()
	r.tradeFor(20 * time.Minute) // so that the release has to update each open shop
	e := expectation{lastOrder: r.placed[len(r.placed)-1], completeFrom: r.completeFrom()}
	rolloutBegan := r.release.pricedAt
	r.tradeUntil(func() error {
		stored := r.readResults()
		var fewest []string
		for _, moment := range r.priceChanges(rolloutBegan, e.lastOrder.number) {
			r.release.pricedAt = moment
			wrong, computed := r.wrongRows(stored, e)
			if len(wrong) == 0 {
				r.lastStored = stored
				r.lastComputed = computed
				return nil
			}
			if fewest == nil || len(wrong) < len(fewest) {
				fewest = wrong
			}
		}
		return errors.New("some rows are wrong:\n" + strings.Join(fewest, "\n"))
	})
	r.checkedUntil = time.Duration(e.lastOrder.number) * orderInterval
}

// priceChanges returns the first of some orders, and the others at which the current release's rebuild could have found new prices.
func (r *shopRig) priceChanges(first, last int64) []int64 {
	moments := []int64{first}
	for n := first + 1; n <= last && r.release.replaces != ""; n++ {
		if r.placed[n].catalog.cents != r.placed[n-1].catalog.cents {
			moments = append(moments, n)
		}
	}
	return moments
}

// expectDeadLetters checks that no deploy has lost or repeated a dead letter.
func (r *shopRig) expectDeadLetters() {
	await.True(r, "each malformed record has a dead letter", func() bool { return len(r.values("malformed")) == r.malformed })
	for key, letters := range r.values("malformed") {
		if len(letters) > 1 {
			r.Errorf("order %s has %d dead letters", key, len(letters))
		}
	}
}
