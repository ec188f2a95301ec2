package replica

import (
	"maps"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/kafka/metadata"
)

func TestWhatCountsAsProgress(t *testing.T) {
	for _, c := range []struct {
		name string
		lags []int64 // one for each second
		want int64   // the second of the last progress
	}{
		{"stands still", []int64{500, 500, 500}, 0},
		{"has everything but is not admitted", []int64{1, 0, 0}, 1},
		{"copies steadily", []int64{10_000, 9_900, 9_800}, 2},
		{"crawls", []int64{10_000, 9_999, 9_998}, 0},
		{"small gains add up", []int64{10_000, 9_994, 9_988, 9_982}, 2},
		{"falls behind in bursts", []int64{10_000, 11_000, 10_500, 12_000, 11_500}, 0},
		{"recovers from a peak", []int64{10_000, 50_000, 44_000, 43_900}, 3},
	} {
		var follower catchUp
		for second, lag := range c.lags {
			follower.observe(lag, time.Unix(int64(second), 0))
		}
		if got := follower.progressed.Unix(); got != c.want {
			t.Errorf("%s: the last progress was at second %d, want %d", c.name, got, c.want)
		}
	}
}

// Follower 2 is stuck throughout, while follower 3 enters and leaves the ISR, and the broker of follower 4 is away for a while.
func TestEachFollowerHasItsOwnProgress(t *testing.T) {
	p := NewPartition(1, 100)
	for second, step := range []struct {
		isr  []int32
		away int32
		want map[int32]int64
	}{
		{isr: []int32{1}, want: map[int32]int64{2: 0, 3: 0, 4: 0}},
		{isr: []int32{1, 3}, away: 4, want: map[int32]int64{2: 0}},
		{isr: []int32{1}, want: map[int32]int64{2: 0, 3: 2, 4: 2}},
	} {
		p.Become(&metadata.Partition{Replicas: []int32{1, 2, 3, 4}, ISR: step.isr, Leader: 1, PartitionEpoch: int32(second)}, new(Effects))
		got := p.observeCatchUp(func(id int32) bool { return id != step.away }, time.Unix(int64(second), 0))
		if !maps.EqualFunc(got, step.want, func(at time.Time, want int64) bool { return at.Unix() == want }) {
			t.Errorf("second %d: got %v, want %v", second, got, step.want)
		}
	}
}
