package watermark

import (
	"slices"
	"testing"

	"github.com/leatlog/leat/internal/plan"
)

func TestPartitionTime(t *testing.T) {
	const written = 1000 // the Kafka timestamp of all records
	for name, c := range map[string]struct{ events, want []int64 }{
		"never goes back":          {[]int64{50, 40, 60}, []int64{-1, 50, 60}},
		"a wrong first record":     {[]int64{900, 10, 20}, []int64{-1, 10, 20}},
		"ahead of its record":      {[]int64{1011, 1010, 1011, 1010}, []int64{-1, -1, -1, 1010}},
		"a single jump":            {[]int64{10, 500, 20, 500}, []int64{-1, 10, 20, 20}},
		"a confirmed jump":         {[]int64{10, 500, 490, 510}, []int64{-1, 10, 500, 510}},
		"only jumps":               {[]int64{10, 300, 600, 900}, []int64{-1, 10, 300, 600}},
		"a jump and a smaller one": {[]int64{10, 900, 300, 310}, []int64{-1, 10, 300, 310}},
		"records that do not move": {[]int64{10, 500, plan.NoTime, 500}, []int64{-1, 10, 10, 500}},
	} {
		p := NoRecords
		var got []int64
		for _, at := range c.events {
			p, _ = p.After(at, written, plan.Guards{AheadMS: 10, JumpMS: 100})
			got = append(got, p.Time)
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("%s: times %v, want %v", name, got, c.want)
		}
	}
}

func TestStep(t *testing.T) {
	guards := plan.Guards{JumpMS: 100}
	pending := PartitionTime{Time: 1000, Jump: 5000}
	for name, c := range map[string]struct {
		following  []int64
		hasSameKey bool
		want       Verdict
		turn       int64
	}{
		"the last record":          {nil, false, Undecided, 5000},
		"a later record":           {[]int64{9000}, true, Confirmed, 5000},
		"a slightly earlier one":   {[]int64{plan.NoTime, 4950}, true, Confirmed, 5000},
		"one straggler":            {[]int64{1001, 5001, 5002}, false, Plausible, 5000},
		"several older stragglers": {[]int64{10, 20, 30, 5001, 5002}, false, Plausible, 5000},
		"a straggler, then a tie":  {[]int64{1001, 4950, 5000}, false, Plausible, 5000},
		"every other one is fast":  {[]int64{1001, 5001, 1002}, false, Wrong, 1000},
		"time goes on":             {[]int64{1001, 1002}, false, Wrong, 1000},
		"after a quiet spell":      {[]int64{3000, 3001}, false, Wrong, 3000},
		"a straggler with its key": {[]int64{900}, true, Wrong, 1000},
	} {
		step := NewStep(pending, guards)
		verdict := Undecided
		for _, at := range c.following {
			verdict = step.Add(at, at, c.hasSameKey)
		}
		after, turn := step.After(verdict)
		if verdict != c.want || turn != c.turn {
			t.Errorf("%s: verdict %d and turn %d, want %d and %d", name, verdict, turn, c.want, c.turn)
		}
		live := pending
		for _, at := range c.following {
			live, _ = live.After(at, at, guards)
			after, _ = after.After(at, at, guards)
		}
		if live != after {
			t.Errorf("%s: the partition ends at %v after looking ahead, and at %v otherwise", name, after, live)
		}
	}
}

func TestMinimumSkipsOnlyWhatItRemembers(t *testing.T) {
	m := NewMinimum(plan.NoTime, 3)
	expect := func(want int64, idle ...int) {
		t.Helper()
		m.SkipIdle(func(part int) bool { return slices.Contains(idle, part) })
		if m.Value().Time != want {
			t.Errorf("the minimum is %d, want %d", m.Value().Time, want)
		}
	}
	m.Set(0, plan.Watermark{Time: 10})
	m.Set(1, plan.Watermark{Time: 20})
	expect(plan.NoTime, 2) // the times may be newer than the proof
	expect(10, 2)
	expect(20, 0, 1, 2)
	m.Set(2, plan.Watermark{Time: 5, Busy: true})
	m.Set(1, plan.Watermark{Time: 90})
	expect(20)
	expect(20, 0, 2)
	m.Set(2, plan.Watermark{Time: 30})
	m.Set(0, plan.Watermark{Time: 40})
	expect(30)
}
