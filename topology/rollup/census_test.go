package rollup

import (
	"testing"
	"time"
)

func TestWhenTheSeriesOfARuleHaveEnded(t *testing.T) {
	for _, c := range []struct {
		name string
		// minutes has one character per minute: x if there are series, and E if there are none and they count as ended.
		minutes string
	}{
		{"a metric is renamed", "xxxx.....EEEE"},
		{"it comes back", "xxxx.....Ex"},
		{"a short job runs now and then", "xx..........xx...................."},
		{"a long job is only reported in its first pause", "xxxxx.....EEEExxxxx.........xxxxx........."},
		{"there never were any, which their number shows", ".........."},
	} {
		var p presence
		got := []byte(c.minutes)
		for i, minute := range c.minutes {
			now := int64(i) * time.Minute.Milliseconds()
			p.note(now, minute == 'x')
			if p.hasEnded(now) {
				got[i] = 'E'
			} else if minute == 'E' {
				got[i] = '.'
			}
		}
		if string(got) != c.minutes {
			t.Errorf("%s: got %s, want %s", c.name, got, c.minutes)
		}
	}
}
