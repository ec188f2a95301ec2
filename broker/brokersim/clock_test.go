package brokersim

import (
	"testing"
	"time"
)

// TestTimesHaveTwoReadings checks that a node's times behave as those of a process whose
// clock is set while it runs.
func TestTimesHaveTwoReadings(t *testing.T) {
	c := &Cluster{}
	c.s = newScheduler(1, c.Fail)
	n := &machine{c: c, id: 1}
	before := n.time()
	if !before.Round(0).Equal(epoch) {
		t.Errorf("the clock of a node begins at %v, not %v", before, epoch)
	}
	c.s.now += 3 * time.Second
	c.setClock(n, -time.Hour, 0)
	after := n.time()
	if d := after.Sub(before); d != 3*time.Second {
		t.Errorf("3s pass while the clock is set back, timers see %v", d)
	}
	if !after.After(before) || !before.Add(2*time.Second).Before(after) {
		t.Errorf("%v is not after %v", after, before)
	}
	if d := after.UnixMilli() - before.UnixMilli(); d != (3*time.Second - time.Hour).Milliseconds() {
		t.Errorf("the clock is set back by an hour, the wall sees %d ms", d)
	}
	if d := after.Sub(time.UnixMilli(before.UnixMilli())); d != 3*time.Second-time.Hour {
		t.Errorf("a time that was written is %v ago", d)
	}
	c.setClock(n, 0, 100)
	c.s.now += 10 * time.Second
	if d := n.time().Round(0).Sub(after.Round(0)); d != 11*time.Second {
		t.Errorf("a clock that gains 100 ms a second shows %v after 10s", d)
	}
}
