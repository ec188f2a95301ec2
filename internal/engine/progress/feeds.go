package progress

import "math"

// FeedEnded is the value in [Snapshot.Fed] for a feed that has committed the end of its input.
const FeedEnded = math.MaxInt64

// behindAfterMS is the age at which a feed's time in [Snapshot.Fed] means that the feed is behind. Even a healthy feed's time is
// as old as its polling interval plus a commit, which is a few hundred milliseconds.
//
// Proofs of order don't depend on this limit, and neither does the start of idleness: both use the feed's time itself. The limit
// decides how long a partition that is already idle stays idle when its feed hangs.
const behindAfterMS = 2000

// fedUntil returns the wall time before which all input for some stages of topics has been written to them.
func (s *Snapshot) fedUntil(stages ...[]string) int64 {
	until := s.Began
	for _, topics := range stages {
		for _, topic := range topics {
			if fed, hasFeed := s.Fed[topic]; hasFeed {
				until = min(until, fed)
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

// IsBehind reports whether a feed with this value in [Snapshot.Fed] is down or has a backlog at a wall time.
func IsBehind(fed, now int64) bool { return fed == 0 || fed < now-behindAfterMS }
