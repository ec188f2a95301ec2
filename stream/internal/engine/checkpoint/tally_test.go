package checkpoint

import (
	"testing"
	"time"

	"github.com/leatlog/leat/internal/plan"
)

func TestSparseTallyKeepsEnoughRecordsInFewSlots(t *testing.T) {
	e := plan.Expectation{Measure: plan.PassedAtLeast, Share: 0.1, Period: 5 * time.Minute}
	wanted := int64(e.WantedRecords())
	tally := NewTally(e, 0)
	for minute := int64(1); minute <= 1000; minute++ {
		tally = tally.With(e, minute*60_000, plan.Count{All: 1})
		records := tally.Count().All
		if records < min(minute, wanted) || records > 2*wanted || len(tally.Slots) > mostSlots {
			t.Fatalf("after %d minutes, the tally has %d records in %d slots", minute, records, len(tally.Slots))
		}
	}
}
