package placement

import (
	"testing"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/engine/worker"
)

func TestLookupsWaitForTheRowsOfTheNextSnapshot(t *testing.T) {
	rows := client.Partition{Topic: "rows", Partition: 1}
	orders := client.Partition{Topic: "orders"}
	c := newCoverage()
	c.endScan(nil)
	expect := func(limit int64, needsScout bool, when string) {
		t.Helper()
		if c.limit(orders) != limit || c.needsScout() != needsScout {
			t.Fatalf("%s, the limit is %d, and needsScout returns %v", when, c.limit(orders), c.needsScout())
		}
	}
	c.check(rows, 90)
	c.observe(offsets{orders: 40}, offsets{rows: 90}, nil)
	expect(0, false, "after one snapshot")
	c.observe(offsets{orders: 50}, offsets{rows: 100}, nil)
	c.check(rows, 99)
	expect(0, true, "with an unchecked row")
	c.observe(offsets{orders: 50}, offsets{rows: 110}, nil)
	c.check(rows, 100)
	expect(40, true, "once that row is checked")
	c.observe(offsets{orders: 50}, offsets{rows: 120}, plan.Offsets{"rows": {0, 110}})
	expect(50, false, "once another process has checked the next rows")

	c.clearance.wait(orders, 50)
	if c.clearance.tick() || !c.clearance.tick() {
		t.Fatal("a lookup must be overdue at its second tick")
	}
	c.clearance.endScan(offsets{orders: 60})
	c.observe(offsets{orders: 55}, offsets{rows: 120}, nil)
	expect(60, false, "after a scan and an older snapshot")
	if !c.clearance.hasNews || c.clearance.tick() {
		t.Fatal("the scan must release the lookup")
	}
	since := time.Unix(1, 0)
	c.failScan(offsets{rows: 120}, since, since.Add(patience))
	expect(unlimited, false, "while the rows are unreadable")
}

func TestSplitReportsEachFactOnce(t *testing.T) {
	chunk := &worker.Chunk{Records: []plan.Record{{Offset: 5}, {Offset: 8}}, Next: 10, CaughtUp: true, SkippedFrom: 1, SkippedTo: 5}
	head, rest := split(chunk, 1)
	if len(head.Records) != 1 || head.Next != 8 || head.CaughtUp || head.SkippedTo != 5 {
		t.Errorf("the head is %+v", head)
	}
	if len(rest.Records) != 1 || rest.Next != 10 || !rest.CaughtUp || rest.SkippedTo != 0 {
		t.Errorf("the rest is %+v", rest)
	}
}
