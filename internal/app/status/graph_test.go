package status

import (
	"encoding/json"
	"testing"
	"time"
)

func TestWatermarkInTheFarFuture(t *testing.T) {
	var s Source
	s.AddWatermark(time.UnixMilli(1_800_000_000_000_000).UTC()) // a producer has sent microseconds
	if _, err := json.Marshal(s); err != nil || s.Watermark.Year() != 9999 {
		t.Errorf("got %v: %v", s.Watermark, err)
	}
}
