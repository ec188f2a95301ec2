package watermark

import (
	"slices"
	"testing"

	"github.com/leatlog/leat/internal/plan"
)

func TestPartitionTime(t *testing.T) {
	const written = 1000 // the Kafka timestamp of all records
	for name, c := range map[string]struct{ events, want []int64 }{
		"never goes back":          {[]int64{50, 40, 60}, []int64{50, 50, 60}},
		"the first one is no jump": {[]int64{900}, []int64{900}},
		"ahead of its record":      {[]int64{1011, 1010, 1011}, []int64{-1, 1010, 1010}},
		"a single jump":            {[]int64{10, 500, 20, 500}, []int64{10, 10, 20, 20}},
		"a confirmed jump":         {[]int64{10, 500, 490, 510}, []int64{10, 10, 500, 510}},
		"only jumps":               {[]int64{10, 300, 600, 900}, []int64{10, 10, 300, 600}},
		"a jump and a smaller one": {[]int64{10, 900, 300, 310}, []int64{10, 10, 10, 310}},
		"records that do not move": {[]int64{10, 500, plan.NoTime, 500}, []int64{10, 10, 10, 500}},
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
