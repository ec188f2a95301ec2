package streamtest_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/leatlog/leat/stream/streamtest"
	"github.com/leatlog/leat/topology"
)

// afterGaps runs a test for several lengths of a quiet spell, which all have to give the same results.
func afterGaps(t *testing.T, test func(t *testing.T, before, after time.Time)) {
	before := time.Date(2014, time.June, 16, 12, 0, 0, 0, time.UTC)
	for _, days := range []int{1, 40, 4000} {
		t.Run(fmt.Sprint(days, " days"), func(t *testing.T) { test(t, before, before.AddDate(0, 0, days)) })
	}
}

func TestDistinctKeepsTheFirstRecordAfterAGap(t *testing.T) {
	afterGaps(t, func(t *testing.T, before, after time.Time) {
		s := newScenario(t, distinctEvents())
		s.events.Send("ann", "old", before)
		s.events.Send("ann", "new", after)
		s.Crash()
		s.events.Send("ann", "duplicate", after.Add(time.Second))
		s.expect("old", "new")
	})
}

func TestRowExpiresInAGap(t *testing.T) {
	afterGaps(t, func(t *testing.T, before, after time.Time) {
		top := topology.New()
		top.From(eventsTopic).GroupByKey().Count("counts", topology.TTL(time.Hour)).
			MapValues(func(n int64) string { return fmt.Sprint(n) }).To(resultsTopic)
		s := newScenario(t, top)
		s.events.Send("ann", "old", before)
		s.events.Send("ann", "new", after)
		rows := s.Output(resultsTopic).Read()
		if last := rows[len(rows)-1]; last.Value != "1" {
			t.Errorf("the count is %q, want 1", last.Value)
		}
	})
}

func TestDistinctRemembersKeysDespiteAFastClock(t *testing.T) {
	s := newScenario(t, distinctEvents(), streamtest.Partitions(1))
	s.events.Send("ann", "first", atSecond(1))
	s.events.Send("ben", "fast", atSecond(300))
	s.Restart()
	s.events.Send("ann", "duplicate", atSecond(2))
	s.events.Send("ben", "punctual", atSecond(3))
	s.expect("first", "fast", "punctual")
}
