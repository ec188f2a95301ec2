package checkpoint

import (
	"fmt"
	"reflect"
	"slices"
	"testing"

	"github.com/leatlog/leat/internal/plan"
)

func TestFirstReadsAreStoredAmongThePromises(t *testing.T) {
	prices := FirstRead{Topic: SumOf("prices"), Since: 1000}
	prices.NoteMiss(&plan.Turn{Time: 10, Partition: plan.HandedOver}, Horizon{Time: plan.NoTime})
	prices.NoteMiss(&plan.Turn{Time: 20, Partition: 3, Offset: 7}, Horizon{Time: 900, End: 5})
	prices.Watch = Watch{From: 1500, Keys: []WatchedKey{{Sum: 1<<62 - 1, AwaitedUntil: plan.NoTime}, {Sum: 7, AwaitedUntil: 30}}}
	want := []FirstRead{prices, {Topic: SumOf("customers"), Via: 1 << 31, Since: 2000}}
	c := Initial()
	c.Task.Promises = Promises{}.With("out", plan.Watermark{Time: 5}).WithFirstReads(want[1:]).WithFirstReads(want)

	decoded, err := Decode(encode(t, c))
	if got := decoded.Task.Promises.FirstReads(); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, %v; want %+v", got, err, want)
	}
	if w, _ := decoded.Task.Promises.For("out"); w.Time != 5 {
		t.Errorf("the watermark is %+v", w)
	}
	heir := Initial().AsParent([]Checkpoint{{Task: Task{Commits: 1, Promises: c.Task.Promises}}})
	moved := c.Translate(0, Copy{Offset: func(_ int32, offset int64) int64 { return offset }})
	for _, c := range []Checkpoint{heir, moved} {
		f := FirstReadIn([]Commit{{Checkpoint: c}}, "prices", "")
		if got, _ := f.HorizonAt(&plan.Turn{Time: 20}); f.Since != 1000 || got != (Horizon{Time: 900, End: UnknownEnd}) {
			t.Errorf("with other offsets, it is %+v", f)
		}
	}
}

func TestEachCopyOfATableHasItsOwnFirstRead(t *testing.T) {
	commitOf := func(via string, since int64) Commit {
		f := NewFirstRead("prices", via)
		f.Since = since
		return Commit{Checkpoint: Checkpoint{Task: Task{Promises: Promises{}.WithFirstReads([]FirstRead{f})}}}
	}
	commits := []Commit{commitOf("upgraded", BeforeAllRecords), commitOf("added", 2000)}
	for via, want := range map[string]int64{"": BeforeAllRecords, "upgraded": BeforeAllRecords, "added": 2000, "renamed": 2000} {
		if got := FirstReadIn(commits, "prices", via).Since; got != want {
			t.Errorf("through %q, the first read is %d, want %d", via, got, want)
		}
	}
}

// However many misses there are, a replay sees at least the rows that each of them has seen.
func TestMergedMissesHideNoRow(t *testing.T) {
	var f FirstRead
	const misses = 5 * mostMisses
	for n := range int64(misses) {
		f.NoteMiss(&plan.Turn{Time: n}, Horizon{Time: n * n, End: n})
	}
	exact := 0
	for n := range int64(misses) {
		horizon, found := f.HorizonAt(&plan.Turn{Time: n})
		if !found || horizon.End < n {
			t.Errorf("miss %d has the horizon %+v", n, horizon)
		}
		if horizon.End == n {
			exact++
		}
	}
	if _, found := f.HorizonAt(&plan.Turn{Time: misses}); found || exact != mostMisses {
		t.Errorf("%d horizons are exact in %+v", exact, f.Misses)
	}
}

func TestManyTablesKeepCoarserMisses(t *testing.T) {
	for _, tables := range []int{5, 10, 25} {
		reads := make([]FirstRead, tables)
		for i := range reads {
			f := &reads[i]
			*f = FirstRead{Topic: SumOf(fmt.Sprint(i)), Since: noon}
			for n := range int64(mostMisses) {
				f.NoteMiss(&plan.Turn{Time: noon + n, Offset: 1e6 + n}, Horizon{Time: noon + n, End: 1e6 + n})
			}
			f.Watch = Watch{From: noon, Keys: slices.Repeat([]WatchedKey{{Sum: 1 << 62, AwaitedUntil: noon}}, 8)}
		}
		c := Initial()
		c.Task.Promises = Promises{}.WithFirstReads(reads)
		decoded, err := Decode(encode(t, c))
		got := decoded.Task.Promises.FirstReads()
		if err != nil || len(got) != tables {
			t.Fatalf("got %d of %d tables, %v", len(got), tables, err)
		}
		for n := range int64(mostMisses) {
			horizon, found := got[0].HorizonAt(&plan.Turn{Time: noon + n})
			if !found || horizon.End < 1e6+n {
				t.Errorf("with %d tables, miss %d has the horizon %+v", tables, n, horizon)
			}
		}
	}
}

// A new copy of a table inherits the misses from all of the app's checkpoints, in any order.
func TestInheritedMissesAreLimited(t *testing.T) {
	var f FirstRead
	for n := int64(3*mostMisses - 1); n >= 0; n-- {
		f.Misses = append(f.Misses, MissedSpan{From: n, Last: plan.Turn{Time: n}, Horizon: Horizon{Time: n, End: UnknownEnd}})
	}
	f.Misses = f.Misses.Limited()
	for n := range int64(3 * mostMisses) {
		if horizon, found := f.HorizonAt(&plan.Turn{Time: n}); !found || horizon.Time < n || len(f.Misses) > mostMisses {
			t.Errorf("miss %d has the horizon %+v in %+v", n, horizon, f.Misses)
		}
	}
}
