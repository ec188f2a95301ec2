package symptom

import (
	"testing"
	"time"
)

func TestLossesNearTheLimitDoNotFlap(t *testing.T) {
	var l Losses
	for minute, c := range []struct {
		lost     uint64 // of 100 in each second
		reported bool
	}{{85, false}, {95, true}, {85, true}, {95, true}, {30, false}, {85, false}} {
		var got uint64
		for second := range 60 {
			got = l.Observe(time.Unix(int64(60*minute+second), 0), DefaultPatience, 100, c.lost)
		}
		if (got > 0) != c.reported {
			t.Errorf("minute %d ends with %d", minute, got)
		}
	}
}
