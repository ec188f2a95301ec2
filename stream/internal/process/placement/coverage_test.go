package placement

import (
	"maps"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
)

func TestTasksWaitOnlyForTheScansThatTheyNeed(t *testing.T) {
	rows, orders := client.Partition{Topic: "rows"}, client.Partition{Topic: "orders"}
	c := newCoverage()
	expect := func(holds bool, when string) {
		t.Helper()
		if c.holds() != holds {
			t.Fatalf("%s, holds returns %v", when, !holds)
		}
	}
	c.begin()
	expect(true, "before the first scan")
	c.check(rows, 50)
	c.endScan(offsets{rows: 50, orders: 100})
	expect(false, "after the first scan")

	c.fetch(orders, 100)
	if gaps := c.gaps(offsets{rows: 70, orders: 100}); !maps.Equal(gaps, offsets{rows: 50}) {
		t.Fatalf("the gaps are %v", gaps)
	}
	c.beginScan(false)
	expect(false, "while the tasks have only orders that precede the unchecked rows")
	c.fetch(orders, 101)
	expect(true, "once a task has a newer order")

	start := time.Unix(1, 0)
	c.failScan(offsets{rows: 70}, start, start)
	expect(true, "after one failure")
	later := start.Add(patience)
	c.failScan(offsets{rows: 70}, later, later)
	c.beginScan(false)
	c.proceed()
	expect(false, "while the rows stay unreadable")
	c.check(rows, 51)
	c.proceed()
	expect(true, "once the rows are readable again")
	c.endScan(offsets{rows: 70, orders: 101})
	c.beginScan(true)
	expect(true, "if orders also come from a repartition")

	obsolete := c
	c = c.successor()
	obsolete.check(rows, 70)
	obsolete.endScan(offsets{rows: 70})
	expect(true, "after a scan of a topic's predecessor")
	if gaps := c.gaps(offsets{rows: 70}); !maps.Equal(gaps, offsets{rows: 0}) {
		t.Fatalf("the new topic's gaps are %v", gaps)
	}
}
