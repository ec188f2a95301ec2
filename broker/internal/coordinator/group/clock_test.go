package group

import (
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// Session deadlines used to be based on record timestamps, which follow the wall clock. If the clock was set back
// while the log was rejecting records, the broker busy-looped until the clock caught up.
func TestSessionsDoNotFollowTheWallClock(t *testing.T) {
	s := newScript(t)
	s.now = time.Now() // with a monotonic reading, which the times of records lack
	s.setTopic("t", 1)
	s.lead()
	r := kmsg.NewPtrConsumerGroupHeartbeatRequest()
	r.Version = 1
	r.Group = "g"
	r.MemberID = "a"
	r.RebalanceTimeoutMillis = 60_000
	r.SubscribedTopicNames = []string{"t"}
	r.Topics = []kmsg.ConsumerGroupHeartbeatRequestTopic{}
	code := int16(-1)
	s.service.ConsumerGroupHeartbeat(r, "client", "host", nil, func(a *kmsg.ConsumerGroupHeartbeatResponse) { code = a.ErrorCode })
	s.drain()
	if code != 0 {
		t.Fatalf("the member is told %s", errorName(code))
	}
	expires := s.shard.groups["g"].consumer.alive["a"].expires
	if want := s.now.Add(s.cfg.ConsumerSessionTimeout); expires != want {
		t.Errorf("the session ends at %v, want %v", expires, want)
	}
}
