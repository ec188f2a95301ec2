package brokersim

import (
	"testing"
	"time"
)

// TestCheckerNoticesBrokenGroups gives the group checker both illegal and legal coordinator behavior.
func TestCheckerNoticesBrokenGroups(t *testing.T) {
	tp := TopicPartition{"t", 0}
	here := []TopicPartition{tp}
	for name, test := range map[string]struct {
		fault bool
		show  func(k *groupChecks)
	}{
		"an offset goes back": {true, func(k *groupChecks) {
			k.acknowledged("a", tp, 7, nil)
			k.fetched(1000, tp, 5, k.promised())
		}},
		"an offset is reset": {true, func(k *groupChecks) {
			k.acknowledged("a", tp, 0, nil)
			k.fetched(1000, tp, -1, k.promised())
		}},
		"an offset that was committed while it was asked for": {false, func(k *groupChecks) {
			before := k.promised()
			k.acknowledged("a", tp, 7, before)
			k.fetched(1000, tp, -1, before)
			k.fetched(1000, tp, 7, k.promised())
		}},
		"an offset beyond the high watermark": {true, func(k *groupChecks) { k.fetched(1000, tp, 11, nil) }},
		"a stale member commits": {true, func(k *groupChecks) {
			k.acknowledged("a", tp, 7, nil)
			k.acknowledged("b", tp, 3, k.promised())
		}},
		"two members have a partition": {true, func(k *groupChecks) {
			k.holds("a", here, SessionTimeout)
			k.holds("b", here, SessionTimeout)
		}},
		"a partition goes from one member to another": {false, func(k *groupChecks) {
			k.holds("a", here, SessionTimeout)
			k.released("a", tp)
			k.holds("b", here, SessionTimeout)
			k.released("a", tp)
			k.c.s.now += SessionTimeout + time.Second
			k.holds("c", here, k.c.s.now+SessionTimeout)
			k.holds("a", here, k.c.s.now)
		}},
	} {
		c := &Cluster{}
		c.s = newScheduler(1, c.Fail)
		c.checks = newChecks(c)
		c.checks.partition(tp).end = 10
		test.show(newGroupChecks(c, "g"))
		if (len(c.errs) > 0) != test.fault {
			t.Errorf("%s: taken for a fault: %v, want %v: %q", name, !test.fault, test.fault, c.errs)
		}
	}
}
