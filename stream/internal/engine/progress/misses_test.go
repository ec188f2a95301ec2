package progress

import (
	"testing"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/engine/checkpoint"
)

func newMissTracker() *missTracker {
	rows := plan.Source{Name: "rows", Ordered: true}
	return &missTracker{sub: &plan.SubTopology{Sources: []plan.Source{{Name: "orders", Ordered: true}, rows}}, limits: DefaultLimits,
		inputs: []plan.Source{rows}, waitFor: DefaultLimits.missMS}
}

// withOrders returns a snapshot in which the orders end at an offset.
func withOrders(now, end int64) *Snapshot {
	s := NewSnapshot(now)
	s.Add("orders", 0, checkpoint.Initial(), end)
	s.Add("rows", 0, checkpoint.Initial(), 0)
	return s
}

func TestWaitForARowBeginsAgainAfterAnOutage(t *testing.T) {
	m := newMissTracker()
	m.observe(withOrders(1000, 7), 1000)
	m.restart()
	if got := m.observe(withOrders(9000, 8), 9000).Waited; got != nil {
		t.Fatalf("right after the outage, the offsets below %v have waited", got)
	}
	if got := m.observe(withOrders(20_000, 9), 13_999).Waited; got != nil {
		t.Fatalf("while a feed is behind, the offsets below %v have waited", got)
	}
	if got := m.observe(withOrders(21_000, 9), 14_000).Waited; got == nil || got[0][0] != 8 {
		t.Fatalf("the offsets below %v have waited, want 8 orders", got)
	}
}

func TestMissAtTheEndOfTheInput(t *testing.T) {
	m := newMissTracker()
	m.observe(withOrders(10_000, 3), 10_000)
	s := withOrders(11_000, 9)
	observed := m.observe(s, 11_000)
	for hasEnded, want := range map[bool]int64{false: 3, true: 9} {
		if got := m.complete(observed, s, hasEnded); got.Backlog[0][0] != want || got.BacklogWaited != 6000 {
			t.Errorf("with Ended = %v, got %+v, want a backlog of %d orders that have waited if they are from 6000", hasEnded, got, want)
		}
	}
	s.Fed = map[string]int64{"rows": FeedEnded}
	if got := m.observe(s, 11_000); got != nil {
		t.Errorf("the table's source has ended, but misses wait: %+v", got)
	}
}
