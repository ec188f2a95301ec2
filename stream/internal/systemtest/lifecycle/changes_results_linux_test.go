package lifecycle_test

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/leatlog/leat/internal/testenv/await"
)

// This file computes a shopJob's results without Leat, and compares them with the database.

// cell identifies a value in the database. hour is allTime in the tables without windows.
type cell struct {
	table, column, name string
	hour                int64
}

const allTime = -1

// computeCells returns the job's results over all orders that were ever placed.
func (r *shopRig) computeCells() map[cell]int64 {
	cells := map[cell]int64{}
	for _, o := range r.placed {
		if !o.isTest || !r.job.dropsTests {
			r.addToHours(cells, o)
		}
		if o.isInTotal {
			r.addToTotals(cells, o)
		}
	}
	return cells
}

func (r *shopRig) addToHours(cells map[cell]int64, o placedOrder) {
	hour := int64(o.at.Hours())
	in := func(column string) cell { return cell{"hours", column, o.Shop, hour} }
	cells[in("orders")]++
	cells[in("amount")] += o.Cents
	if r.job.addsTax {
		cells[in("amount")] += o.Cents / 10
	}
	if r.job.hasLargest {
		cells[in("largest")] = max(cells[in("largest")], o.Cents)
	}
	if isClosed := hour < int64(r.now().Hours()); isClosed && r.job.hasReport {
		cells[cell{"report", "orders", o.Product, hour}]++
	}
}

func (r *shopRig) addToTotals(cells map[cell]int64, o placedOrder) {
	amount := o.Cents
	if r.job.usesMillicents {
		amount *= 1000
	}
	in := func(column string) cell { return cell{"totals", column, o.Shop, allTime} }
	cells[in("orders")]++
	cells[in("amount")] += amount
	cells[cell{"revenue", "amount", "all", allTime}] += amount
	if r.job.hasAverage {
		cells[in("average")] = cells[in("amount")] / cells[in("orders")]
	}
	if r.job.hasLatest {
		cells[in("latest")] = o.Number
		cells[cell{"totals", "latest", closedShop, allTime}] = 0 // from the migration
	}
}

// readCells returns the values in the columns that occur in like. It leaves out NULLs.
func (r *shopRig) readCells(like map[cell]int64) map[cell]int64 {
	queries := map[string]bool{}
	for c := range like {
		hour := "hour"
		if c.hour == allTime {
			hour = fmt.Sprint(allTime)
		}
		queries[fmt.Sprintf("SELECT '%s', '%s', name, %s, %[2]s FROM %[1]s WHERE %[2]s IS NOT NULL", c.table, c.column, hour)] = true
	}
	rows := r.database.Query(r, strings.Join(slices.Collect(maps.Keys(queries)), " UNION ALL "))
	cells := map[cell]int64{}
	if rows == "[]" {
		return cells
	}
	for row := range strings.SplitSeq(strings.Trim(rows, "[]"), "] [") {
		var c cell
		var value int64
		get(fmt.Sscan(row, &c.table, &c.column, &c.name, &c.hour, &value))(r)
		cells[c] = value
	}
	return cells
}

// completeFrom returns a time from which a rebuild must treat the orders as complete. Leat estimates that time from the
// oldest 5% of the records, and Distinct needs ten more minutes.
func (r *shopRig) completeFrom() time.Duration {
	if r.expiredUntil == 0 {
		return 0
	}
	return r.expiredUntil + (r.now()-r.expiredUntil)/15 + 10*time.Minute
}

// wrongCells describes the cells that break the rules of expectResults.
func (r *shopRig) wrongCells(stored, computed map[cell]int64) (wrong []string) {
	show := func(cells map[cell]int64, c cell) string {
		if value, found := cells[c]; found {
			return fmt.Sprint(value)
		}
		return "NULL"
	}
	all := maps.Clone(computed)
	maps.Copy(all, stored)
	for c := range all {
		allowed := []string{show(computed, c)}
		if c.hour != allTime && time.Duration(c.hour)*time.Hour < r.completeFrom() {
			allowed = append(allowed, show(r.verified, c))
		}
		if got := show(stored, c); !slices.Contains(allowed, got) {
			wrong = append(wrong, fmt.Sprintf("%v is %s, want %s", c, got, strings.Join(allowed, " or ")))
		}
	}
	slices.Sort(wrong)
	return wrong
}

// wrongDirectory compares the job's join with PostgreSQL's own.
func (r *shopRig) wrongDirectory() []string {
	columns := "c.id, region_id"
	if r.job.joinsRegions {
		columns += ", tax"
	}
	got := r.database.Query(r, "SELECT "+columns+" FROM directory c ORDER BY 1")
	want := r.database.Query(r, "SELECT "+columns+" FROM clerks c JOIN shops s ON s.id = shop_id JOIN regions r ON r.id = region_id ORDER BY 1")
	if got != want {
		return []string{fmt.Sprintf("the directory is %s, want %s", got, want)}
	}
	return nil
}

// expectResults waits until the database has the serving job's results. An hour that has lost orders may instead stay as it
// was, but must never get a partial result.
func (r *shopRig) expectResults() {
	r.Helper()
	const pollInterval = 200 * time.Millisecond // each query starts a PostgreSQL process
	r.tradeUntilHalfPast()
	computed := r.computeCells()
	for deadline := time.Now().Add(await.Timeout); ; time.Sleep(pollInterval) {
		stored := r.readCells(computed)
		wrong := r.wrongCells(stored, computed)
		if len(wrong) == 0 {
			wrong = r.wrongDirectory()
		}
		if len(wrong) == 0 {
			maps.Copy(r.verified, stored)
			return
		}
		if r.Failed() || time.Now().After(deadline) {
			r.Fatalf("at %v, with the orders since %v:\n%s", r.now(), r.expiredUntil, strings.Join(wrong, "\n"))
		}
	}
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
