package console

import (
	"slices"
	"testing"

	"github.com/leatlog/leat/stream/internal/health/status"
)

func TestMatchRateCoversTheRecordsBetweenTwoPoints(t *testing.T) {
	var shares map[string]shareHistory
	// The join is idle at the third look, and its process has restarted at the fourth.
	for at, totals := range []struct{ out, unmatched uint64 }{{100, 0}, {200, 50}, {200, 50}, {10, 0}, {20, 10}} {
		g := &status.Graph{Operators: []status.Operator{{Name: "join", Joins: true, Out: totals.out, Unmatched: totals.unmatched}}}
		shares = extendShares(shares, int64(at), shareCounts(g))
	}
	if got, want := shares["join"].points, []point{{Time: 1, Value: 50}, {Time: 4, Value: 0}}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
