package progress

import (
	"math"

	"github.com/leatlog/leat/internal/plan"
)

// FeedEnded is the value in [Snapshot.Fed] for a feed that has committed the end of its input.
const FeedEnded = math.MaxInt64

// behindAfterMS is how old a feed's time in [Snapshot.Fed] may be before the feed counts as behind. Even a healthy
// feed lags by its polling interval plus a commit, which is a few hundred milliseconds.
//
// The limit decides how long an idle partition stays idle after its feed hangs. It doesn't affect record order, or
// when a partition becomes idle: both use the feed's time directly.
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

// feedIsBehind reports whether a topic has a feed or an upstream app that is down or has a backlog.
func (s *Snapshot) feedIsBehind(topic string) bool {
	fed, hasFeed := s.Fed[topic]
	return (hasFeed && IsBehind(fed, s.Began)) || s.Supplied[topic].Behind
}

// mayBeShared implements [plan.InputProgress.MayBeShared]. The reader itself can be one of the writers.
func (s *Snapshot) mayBeShared(input plan.Source) bool {
	supply, hasApp := s.Supplied[input.Name]
	return hasApp && (supply.IsShared || input.Written)
}

// IsBehind reports whether a feed is down or has a backlog. fed is its entry in [Snapshot.Fed], and now is the wall
// time in milliseconds.
func IsBehind(fed, now int64) bool { return fed == 0 || fed < now-behindAfterMS }
