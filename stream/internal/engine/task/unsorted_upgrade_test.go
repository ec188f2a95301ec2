package task_test

import (
	"math/rand/v2"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/watermark"
	"github.com/leatlog/leat/stream/internal/engine/checkpoint"
)

const (
	minuteMS = 60_000
	dayMS    = 24 * 60 * minuteMS
	boundMS  = 2000
)

// processedIn03 returns the times that a task of Leat 0.3 finds processed when it continues from a commit. It returns false if that task
// fails instead. The rules are those of that release, with its default guards.
func processedIn03(times []int, offset int64, saved checkpoint.Input) (processed []string, continues bool) {
	for _, at := range times[:offset] {
		processed = append(processed, strconv.Itoa(at))
	}
	if saved.Sorter == nil {
		return processed, true
	}
	const jumpMS = 31 * dayMS
	now, jump := saved.Clock.Time.Time, saved.Clock.Time.Jump
	promise := saved.Unsorted.Promise
	last := saved.Unsorted.LastPromise
	for o := offset; o < saved.Sorter.ReadUntil; o++ {
		if promise > last.Time {
			last = checkpoint.PromiseFrom{Offset: o, Time: promise}
		} else if o >= last.Offset {
			promise = last.Time
		}
		own := int64(times[o])
		isJump := func() bool { return now != plan.NoTime && own-now > jumpMS }
		if isJump() && jump != plan.NoTime && jump-own <= jumpMS {
			now = jump
		}
		turn := max(promise, now-boundMS, 0)
		if isJump() {
			jump = own
		} else {
			jump = plan.NoTime
			now = max(now, own)
			promise = max(promise, now-boundMS)
			turn = max(own, promise)
		}
		if sample := saved.Unsorted.OldestTime; o == offset && sample != plan.NoTime && sample != turn {
			return nil, false
		}
		key := checkpoint.SortKey{Turn: plan.Turn{Time: turn, Offset: o}, Offset: o}
		if released := saved.Sorter.Released; released != nil {
			key.Turn.Rank = released.Turn.Rank
		}
		if saved.Processed(key) {
			processed = append(processed, strconv.Itoa(times[o]))
		}
	}
	return processed, true
}

func TestPreviousReleaseContinuesExactlyOnceOrNotAtAll(t *testing.T) {
	for name, c := range map[string]struct {
		// jump is how far the clock is off, and isLasting is set if it stays there.
		jump                int
		isLasting, isFenced bool
	}{
		"ordinary disorder":     {},
		"a quiet spell":         {jump: 5 * minuteMS, isLasting: true},
		"a fast clock":          {jump: 5 * minuteMS, isFenced: true},
		"a gap of months":       {jump: 40 * dayMS, isLasting: true, isFenced: true},
		"a clock in the future": {jump: 1010 * dayMS, isFenced: true},
		"a clock of next week":  {jump: 1003 * dayMS, isFenced: true},
	} {
		random := rand.New(rand.NewPCG(1, 1))
		w := newWorld(t, sorting(boundMS*ms, 0), random)
		w.present = func() int64 { return 1001 * dayMS }
		now := dayMS
		if c.jump > 1000*dayMS {
			now = 1000 * dayMS
			c.jump -= 1000 * dayMS
		}
		var times []int
		wasFenced := false
		for i := range 60 {
			now += 500
			at := now - 100*random.IntN(10) + i // all times differ
			if i%20 == 10 && c.isLasting {
				at += c.jump
				now += c.jump
			} else if i == 10 {
				at += c.jump
			}
			times = append(times, at)
			writeTimes(w, at)
			restartWith(w, sorting(boundMS*ms, 0))
			w.settle(0)

			commit := w.committed[partition{"events", 0}]
			saved := stored(commit).Input
			processed, continues := processedIn03(times, commit.Offset, saved)
			slices.Sort(processed)
			if got := w.values("out"); continues && !slices.Equal(got, processed) {
				t.Fatalf("%s, after %v: the output has %q, but 0.3 finds %q processed", name, times, got, processed)
			}
			wasFenced = wasFenced || !continues
		}
		w.settle(2 * idleTime)
		commit := w.committed[partition{"events", 0}]
		if n := len(w.values("out")); n != len(times) || wasFenced != c.isFenced || stored(commit).Input.Unsorted.IsFenced() {
			t.Errorf("%s: %d of %d records are processed, and a refusal by 0.3 is %v", name, n, len(times), wasFenced)
		}
	}
}

// Leat 0.3 trusts a record that is a day ahead of the clock, and sorts the following ones just before it.
func TestRecordThatThePreviousReleaseTrustedKeepsItsTurn(t *testing.T) {
	const now, future = 1000 * dayMS, 1001 * dayMS
	w := newWorld(t, sorting(boundMS*ms, 0), rand.New(rand.NewPCG(1, 1)))
	w.present = func() int64 { return now }
	writeTimes(w, now)
	w.settle(2 * idleTime)
	writeTimes(w, future, now+1)

	events := partition{"events", 0}
	commit := w.committed[events]
	commit.Checkpoint.Input = checkpoint.Input{
		Seen:  future,
		Clock: &checkpoint.Clock{Time: watermark.PartitionTime{Time: now, Jump: plan.NoTime}},
		Unsorted: &checkpoint.Unsorted{
			Promise: now - boundMS, DisorderMS: boundMS, NextDisorderMS: boundMS, Floor: now, OldestTime: future,
			LastPromise: checkpoint.PromiseFrom{Offset: 2, Time: future - boundMS},
		},
		Sorter: &checkpoint.Sorter{ReadUntil: 3},
	}
	w.committed[events] = commit
	restartWith(w, sorting(boundMS*ms, 0))
	w.settle(2 * time.Minute)
	if got := w.values("out"); len(got) != 3 {
		t.Errorf("got %q, want all three records", got)
	}
}
