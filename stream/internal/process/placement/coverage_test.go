package placement

import (
	"maps"
	"testing"

	"github.com/leatlog/leat/internal/kafka/client"
)

func TestTasksWaitOnlyForTheScansThatTheyNeed(t *testing.T) {
	rows, orders := client.Partition{Topic: "rows"}, client.Partition{Topic: "orders"}
	var c coverage
	expect := func(holds bool, when string) {
		t.Helper()
		if c.holds() != holds {
			t.Fatalf("%s, holds returns %v", when, !holds)
		}
	}
	c.forgetOffsets()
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

	c.endScan(nil)
	c.beginScan(false)
	expect(false, "after a scan has failed")
	c.endScan(offsets{rows: 70, orders: 101})
	c.beginScan(true)
	expect(true, "if orders also come from a repartition")
}
