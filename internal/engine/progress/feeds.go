package progress

import "math"

// CaughtUp is the value in [Snapshot.Fed] for a feed that has committed all input that exists.
const CaughtUp = math.MaxInt64

// behindAfterMS is how long ago a feed must have last caught up to count as behind. Under a steady load, a feed catches up many
// times a second, but hardly ever at the moment of a snapshot.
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
