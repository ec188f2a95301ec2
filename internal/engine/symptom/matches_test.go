package symptom

import (
	"testing"
	"time"
)

func TestOnlyAJoinThatHasMatchedNearlyAllCanMatchFewer(t *testing.T) {
	for _, c := range []struct {
		name string
		// The join gets ten records a second. It matches so many in the first minute, in the next nine, in the eleventh, and from then on.
		matches  [4]uint64
		reported time.Duration
	}{
		{"it always matches", [4]uint64{10, 10, 10, 10}, 0},
		{"it loses a third", [4]uint64{10, 10, 7, 7}, 2 * time.Hour},
		{"its table fills, and it later loses a third", [4]uint64{3, 10, 7, 7}, 110 * time.Minute},
		{"it loses a tenth", [4]uint64{10, 10, 9, 9}, 0},
		{"it loses a third for a minute", [4]uint64{10, 10, 7, 10}, 0},
		{"it has always missed some", [4]uint64{9, 9, 3, 3}, 0},
		{"it has matched all only for a minute", [4]uint64{10, 5, 5, 5}, 0},
		{"it stops", [4]uint64{10, 10, 0, 0}, 0},
	} {
		m := &Matches{patience: DefaultPatience}
		var reported time.Duration
		for s := range 24 * 3600 {
			phase := min(s/60, 1) + min(s/600, 1) + min(s/660, 1)
			if missed, _ := m.Observe(time.Unix(int64(s), 0), Flow{In: 10, Out: 10, Unmatched: 10 - c.matches[phase]}); missed > 0 {
				reported += time.Second
			}
		}
		if reported.Round(10*time.Minute) != c.reported {
			t.Errorf("%s: it is reported for %v", c.name, reported)
		}
	}
}
