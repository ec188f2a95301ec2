package backup

import (
	"slices"
	"testing"
	"time"
)

// extentOf returns an extent that fills its own object, with one byte for each offset.
func extentOf(from, to int64) extent {
	return extent{Object: object{Manifest: from, Random: uint64(to), Size: to - from}, Size: to - from, From: from, To: to}
}

// chainOf returns a chain whose extents lie between the given offsets.
func chainOf(bounds ...int64) chain {
	c := chain{Start: bounds[0]}
	for i := range bounds[1:] {
		c.Extents = append(c.Extents, extentOf(bounds[i], bounds[i+1]))
	}
	return c
}

func TestEditRepeatsOnlyWhatChanged(t *testing.T) {
	old := chainOf(0, 10, 20, 30)
	for name, test := range map[string]struct {
		next  chain
		added int
	}{
		"unchanged":              {old, 0},
		"extended":               {chainOf(0, 10, 20, 30, 40, 50), 2},
		"trimmed":                {chainOf(20, 30), 0},
		"trimmed and extended":   {chainOf(10, 20, 30, 40), 1},
		"truncated":              {chainOf(0, 10), 0},
		"diverged":               {chainOf(0, 10, 25), 1},
		"merged at the end":      {chainOf(0, 10, 30, 40), 2},
		"merged at the front":    {chainOf(0, 20, 30), 2},
		"begun again later":      {chainOf(50, 60), 1},
		"begun again in between": {chainOf(15, 30), 1},
		"emptied":                {chainOf(30), 0},
	} {
		e := editOf(partitionID{}, old, test.next)
		if got, err := e.apply(old); err != nil || !got.equal(test.next) || len(e.Added) != test.added {
			t.Errorf("%s: the edit adds %d extents and gives %+v (%v), want %d and %+v", name, len(e.Added), got, err, test.added, test.next)
		}
	}
}

func TestInvalidEditIsRefused(t *testing.T) {
	adding := func(change func(*extent)) edit {
		e := extentOf(20, 30)
		change(&e)
		return edit{End: 2, Added: []extent{e}}
	}
	for name, e := range map[string]edit{
		"keeps too many":       {End: 3},
		"keeps from below 0":   {First: -1, End: 1},
		"keeps backward":       {First: 2, End: 1},
		"overlaps":             adding(func(e *extent) { e.From = 19 }),
		"has no offsets":       adding(func(e *extent) { e.To = 20 }),
		"has no bytes":         adding(func(e *extent) { e.Size = 0 }),
		"begins too early":     adding(func(e *extent) { e.Position = -1 }),
		"ends past its object": adding(func(e *extent) { e.Position = 1 }),
		"overflows":            adding(func(e *extent) { e.Position = 1<<63 - 1 }),
	} {
		if got, err := e.apply(chainOf(0, 10, 20)); err == nil {
			t.Errorf("an edit that %s gives %+v", name, got)
		}
	}
}

func TestWhatARewriteReplaces(t *testing.T) {
	cfg := &Config{Limits: Limits{ExtentBytes: 200, SmallExtents: 4, WastedBytes: 50}}
	sharing := chainOf(0, 10, 20)
	sharing.Extents[0].Object.Size = 1000
	trimmed := chainOf(0, 10, 20)
	trimmed.Start = 5
	for name, test := range map[string]struct {
		chain    chain
		logBytes int64
		purging  bool
		replace  []int
		compare  bool
	}{
		"empty":                       {chain: chainOf(5), purging: true},
		"few small extents":           {chain: chainOf(0, 1, 2, 3, 4), logBytes: 4},
		"many large extents":          {chain: chainOf(0, 100, 200, 300, 400, 500, 600), logBytes: 600},
		"many small extents":          {chain: chainOf(0, 1, 2, 3, 4, 5), logBytes: 5, replace: []int{0, 1, 2, 3, 4}},
		"small after a large extent":  {chain: chainOf(0, 100, 101, 102, 103, 104, 105), logBytes: 105, replace: []int{1, 2, 3, 4, 5}},
		"small after a merged extent": {chain: chainOf(0, 50, 51, 52, 53, 54), logBytes: 54, replace: []int{1, 2, 3, 4}},
		"compacted a little":          {chain: chainOf(0, 250), logBytes: 100},
		"compacted a lot":             {chain: chainOf(0, 251), logBytes: 100, compare: true},
		"shares a pack":               {chain: sharing, logBytes: 20},
		"shares a pack in a purge":    {chain: sharing, logBytes: 20, purging: true, replace: []int{0}, compare: true},
		"trimmed in a purge":          {chain: trimmed, logBytes: 20, purging: true, replace: []int{0}, compare: true},
		"unchanged in a purge":        {chain: chainOf(0, 10, 20), logBytes: 20, purging: true, compare: true},
	} {
		c := &coordinator{cfg: cfg, session: &session{state: &state{header: header{Number: 100}, chains: map[partitionID]chain{{}: test.chain}}}}
		if test.purging {
			c.advancePurge(time.Now())
		}
		got, ok := c.orderFor(progress{Reached: true, LogBytes: test.logBytes}, new(int64(1000)))
		if !slices.Equal(got.Replace, test.replace) || got.Compare != test.compare || ok != (test.compare || test.replace != nil) {
			t.Errorf("%s: replaces %v and compares %v (%v), want %v and %v", name, got.Replace, got.Compare, ok, test.replace, test.compare)
		}
	}
}

func TestRewriteIsAppliedOnlyWhereItFits(t *testing.T) {
	old := chainOf(0, 50, 80, 100).Extents
	merged := rewritten{Extents: chainOf(0, 50, 100).Extents}
	trimmed := rewritten{Start: 60, Extents: chainOf(60, 100).Extents}
	startingAt := func(start int64, c chain) chain {
		c.Start = start
		return c
	}
	for name, test := range map[string]struct {
		before chain
		result rewritten
		want   []int64
	}{
		"fits":                           {chainOf(0, 50, 80, 100, 110), merged, []int64{0, 50, 100, 110}},
		"truncated meanwhile":            {chainOf(0, 50, 80, 90), merged, []int64{0, 50, 80, 90}},
		"copied again meanwhile":         {chainOf(0, 100), merged, []int64{0, 100}},
		"merged by the previous leader":  {chainOf(0, 80, 100), merged, []int64{0, 80, 100}},
		"trimmed meanwhile":              {chainOf(50, 80, 100), merged, []int64{50, 100}},
		"trimmed on both sides":          {startingAt(60, chainOf(50, 80, 100)), trimmed, []int64{60, 100}},
		"trimmed only by the old leader": {chainOf(0, 50, 80, 100), trimmed, []int64{0, 50, 80, 100}},
	} {
		if got, _ := test.before.withRewritten(old, test.result); !slices.Equal(got.Extents, chainOf(test.want...).Extents) {
			t.Errorf("%s: got %+v, want extents between %v", name, got.Extents, test.want)
		}
	}
}
