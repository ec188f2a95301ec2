package monitor

import (
	"testing"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/stream/internal/engine/checkpoint"
)

func TestFreshnessFollowsWhatIsCommitted(t *testing.T) {
	at := func(s int) time.Time { return time.Unix(int64(s), 0) }
	p := client.Partition{Topic: "in"}
	var end int64
	var seen time.Time
	f := &freshness{
		seen:    func(client.Partition) (int64, time.Time, bool) { return end, seen, !seen.IsZero() },
		sources: []freshSource{{partition: p, committed: 5}},
	}
	commit := func(offset int64) {
		f.commit(map[client.Partition]checkpoint.Commit{p: {Offset: offset}})
	}
	expect := func(want time.Time) {
		t.Helper()
		if got := f.AsOf(); !got.Equal(want) {
			t.Fatalf("as of %v, want %v", got, want)
		}
	}
	expect(time.Time{}) // nothing was fetched yet
	end, seen = 5, at(1)
	expect(at(1))
	seen = at(2) // nothing new
	expect(at(2))
	end, seen = 8, at(3)
	expect(at(2))
	end, seen = 20, at(4) // more comes while the first is processed
	commit(7)
	expect(at(2))
	commit(9)
	expect(at(3)) // though 20 is not reached
	end, seen = 30, at(5)
	commit(25)
	expect(at(4))
	commit(30)
	expect(at(5))
}
