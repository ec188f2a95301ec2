package storage

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/leatlog/leat/broker/internal/log/vfs"
)

// TestMaxTimestampOfEveryRange deletes the records of a log one by one, and compares the search below
// each possible high watermark with a list of the timestamps.
func TestMaxTimestampOfEveryRange(t *testing.T) {
	for seed := range uint64(20) {
		r := rand.New(rand.NewPCG(seed, 0))
		cfg := smallConfig()
		cfg.SegmentBytes = 200 + r.Int64N(2000)
		cfg.IndexInterval = r.IntN(300)
		l := mustOpen(t, vfs.NewMem(), cfg)
		var stamps, limits []int64
		trend := r.IntN(3) - 1 // older, similar or newer with each record
		for range 25 {
			times := make([]time.Duration, 1+r.IntN(3))
			for i := range times {
				times[i] = time.Duration(100+trend*len(stamps)+r.IntN(12)) * time.Second
				stamps = append(stamps, epochStart.Add(times[i]).UnixMilli())
			}
			if _, err := l.Append(at(times...), 0); err != nil {
				t.Fatal(err)
			}
			limits = append(limits, l.EndOffset())
		}
		for start := range l.EndOffset() + 1 {
			if err := l.AdvanceStart(start); err != nil {
				t.Fatal(err)
			}
			for _, limit := range limits {
				want := noRecord
				for offset := start; offset < limit; offset++ {
					if stamps[offset] > want.timestamp {
						want = timed{offset, stamps[offset], 0}
					}
				}
				offset, timestamp, epoch, err := l.MaxTimestamp(limit)
				if got := (timed{offset, timestamp, epoch}); err != nil || got != want {
					t.Fatalf("seed %d, offsets %d to %d: got %v, %v, want %v", seed, start, limit, got, err, want)
				}
			}
		}
	}
}
