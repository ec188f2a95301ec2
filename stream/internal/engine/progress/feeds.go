package progress

import (
	"math"
	"slices"

	"github.com/leatlog/leat/internal/plan"
)

// FeedEnded is the value in [Snapshot.Fed] for a feed that has committed the end of its input.
const FeedEnded = math.MaxInt64

// behindAfterMS is how old a feed's time in [Snapshot.Fed] may be before the feed counts as behind. Even a healthy
// feed lags by its polling interval plus a commit, which is a few hundred milliseconds.
//
// The limit decides how long an idle partition stays idle after its feed hangs. It doesn't affect record order, when a
// partition becomes idle, or how far watermarks advance without it: all of them use the feed's time directly.
const behindAfterMS = 2000

// fedUntil returns the wall time up to which the feeds and upstream apps have passed all of their input on to the given topics.
// If none of the topics has either, it returns the snapshot's start time.
func (s *Snapshot) fedUntil(stages ...[]string) int64 {
	until := s.Began
	for _, topics := range stages {
		for _, topic := range topics {
			if fed, hasFeed := s.Fed[topic]; hasFeed {
				until = min(until, fed)
			}
			if supply, hasApp := s.Supplied[topic]; hasApp {
				until = min(until, supply.Until)
			}
		}
	}
	return until
}

// feedIsBehind reports whether a topic has a feed that is down or has a backlog.
func (s *Snapshot) feedIsBehind(topic string) bool {
	fed, hasFeed := s.Fed[topic]
	return hasFeed && IsBehind(fed, s.Began)
}

// mayBeShared implements [plan.InputProgress.MayBeShared]. The reader itself can be one of the writers.
func (s *Snapshot) mayBeShared(input plan.Source) bool {
	supply, hasApp := s.Supplied[input.Name]
	return hasApp && (supply.IsShared || input.Written)
}

// IsBehind reports whether a feed is down or has a backlog. fed is its entry in [Snapshot.Fed], and now is the wall
// time in milliseconds.
func IsBehind(fed, now int64) bool { return fed == 0 || fed < now-behindAfterMS }

// idleFeedsUntil implements [plan.Progress.FedUntil]. A feed that is behind doesn't count, because its partitions aren't idle.
//
// Suppose that an idle feed hangs at 12:00:00, and a payment is made a moment later. The feed's partition stays idle until 12:00:02. But
// watermarks may skip it only as far as the other inputs had come at 12:00:00, or they would close the payment's window.
//
// An upstream app counts however far it lags, and its idle partitions stay idle. A healthy app may always lag by a minute, and an unused
// partition of its output must not hold back the reader's windows forever.
func (t *Tracker) idleFeedsUntil(s *Snapshot) int64 {
	until := int64(FeedEnded)
	if t.Ended {
		return until
	}
	for i := range t.plan.Feeds {
		topic := t.plan.Feeds[i].Topic
		if fed := s.Fed[topic]; t.quiet[topic] != nil && !IsBehind(fed, s.Began) {
			until = min(until, fed)
		}
	}
	for topic, supply := range s.Supplied {
		mayBeIdle := func(q quiet) bool { return q.since < supply.Until }
		if slices.ContainsFunc(t.quiet[topic], mayBeIdle) {
			until = min(until, supply.Until)
		}
	}
	return until
}

// fedTime delays an event time until the feeds and upstream apps have looked for input after it was reached.
type fedTime struct {
	proven int64
	// next was reached at the wall time nextAt.
	next, nextAt int64
}

// observe takes the current event time, and returns the one that idle partitions may follow.
func (f *fedTime) observe(time int64, p *plan.Progress) int64 {
	switch {
	case p.FedUntil == FeedEnded:
		*f = fedTime{proven: time, next: time, nextAt: p.TakenAt}
	case p.FedUntil >= min(f.nextAt, p.TakenAt): // the clock may have been set back
		*f = fedTime{proven: f.next, next: time, nextAt: p.TakenAt}
	}
	return min(time, f.proven)
}
