// Package failover decides how long a reader waits for a topic's producers after a leader has failed.
//
// Suppose that the leader of customers/0 loses power at 12:00:00. Nobody can read the partition until the cluster has elected another
// leader at 12:00:09. But librdkafka waits for the old leader's answer until 12:01:00, and meanwhile the partition looks empty. So
// a reader must not conclude from its end offset that it has everything.
package failover

import (
	"cmp"
	"slices"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
)

const (
	// afterMove is how long producers need to find a new leader if the old one has answered or refused their requests.
	// franz-go is the slowest, because it looks up leaders only every five seconds.
	afterMove = 6 * time.Second
	// afterRestart is how long producers need to reconnect to a leader that has refused them for a while. librdkafka pauses
	// for up to ten seconds between attempts.
	afterRestart = 12 * time.Second
	// AfterStall is how long a leader needs for the requests that have queued up while it was slow or suspended. It is also
	// the shortest look that counts as a stall.
	AfterStall = time.Second
)

// Wait is a wait for the producers of an input topic, which may still hold records that they had sent to a broker.
type Wait struct {
	Topic  string
	Broker int32
	// Silent is set if the broker neither answered nor refused a connection. Since is when the reader noticed the failure.
	Silent bool
	Since  time.Time
	// Wait is how long producers need once all of the topic's leaders answer. Until is zero before that.
	Wait  time.Duration
	Until time.Time
}

// Watch follows the leaders of some topics. It is not safe for concurrent use.
type Watch struct {
	// Topics lists the watched topics, and Timeout is how long producers may need to leave a silent leader. No wait is longer.
	Topics  []string
	Timeout time.Duration
	// Pending lists the waits that haven't ended. Each call replaces the slice, so you can share it.
	Pending []Wait

	// last is the previous look's metadata, or nil. lastTook is how long the recent looks took at most.
	last     map[string]*client.Topic
	lastTook time.Duration
}

// Look describes a successful attempt to read the topics' end offsets.
type Look struct {
	// Metadata names the leaders that have answered.
	Metadata map[string]*client.Topic
	// IsOffline reports whether the end of one of a topic's partitions is missing.
	IsOffline func(topic string) bool
	Ended     time.Time
	Took      time.Duration
	// HasResumed is set if replication has resumed after a stall, during which producers were blocked.
	HasResumed bool
}

// Forget discards the known leaders. Call it when you stop looking.
func (f *Watch) Forget() { f.last = nil }

// Fail records that a look has failed, which any leader may have caused. isSilent calls a broker.
func (f *Watch) Fail(now time.Time, isSilent func(broker int32) bool) {
	f.begin(f.last, true, now, isSilent)
}

// Observe takes the next look. Afterward, its end offsets can be trusted for the topics that have no entry in Pending.
func (f *Watch) Observe(look Look, isSilent func(broker int32) bool) {
	now := look.Ended
	stalled := look.Took > max(AfterStall, 2*f.lastTook) // a cluster that is often slow must not hold back the reader forever
	f.begin(look.Metadata, stalled || look.HasResumed, now, isSilent)
	f.last = look.Metadata
	f.lastTook = max(look.Took, f.lastTook*3/4)

	var pending []Wait
	for _, w := range f.Pending {
		wait := min(w.Wait, f.Timeout)
		if isBack(partitionsOf(look.Metadata, w.Topic), w.Broker) {
			// The broker is back, and answers the producers. But TCP may pause for as long again before it resends a request.
			wait = min(wait, afterMove+now.Sub(w.Since))
		}
		if until := now.Add(wait); !look.IsOffline(w.Topic) && (w.Until.IsZero() || until.Before(w.Until)) {
			w.Until = until
		}
		if w.Until.IsZero() || now.Add(-look.Took).Before(w.Until) { // the end offsets may be as old as the look's first request
			pending = append(pending, w)
		}
	}
	f.Pending = pending
}

// begin starts a wait for each broker that has lost the lead of an input partition, or may have stalled a look.
func (f *Watch) begin(metadata map[string]*client.Topic, stalled bool, now time.Time, isSilent func(int32) bool) {
	f.Pending = slices.Clone(f.Pending)
	silent := map[int32]bool{}
	suspect := func(topic string, broker int32, wait time.Duration) {
		i := slices.IndexFunc(f.Pending, func(w Wait) bool { return w.Topic == topic && w.Broker == broker && w.Until.IsZero() })
		if i < 0 {
			i = len(f.Pending)
			f.Pending = append(f.Pending, Wait{Topic: topic, Broker: broker, Since: now})
		}
		w := &f.Pending[i]
		if _, called := silent[broker]; !called {
			silent[broker] = w.Silent || isSilent(broker)
		}
		w.Wait = max(w.Wait, wait)
		if silent[broker] {
			w.Silent = true
			w.Wait = f.Timeout
		}
	}
	for _, topic := range f.Topics {
		before := partitionsOf(f.last, topic)
		for i, p := range partitionsOf(metadata, topic) {
			switch {
			case i >= len(before): // this process doesn't know the previous leader, so it could be any missing replica
				for _, replica := range p.Replicas {
					if p.LeaderEpoch != 0 && lacks(p, replica) {
						suspect(topic, replica, afterMove)
					}
				}
			case before[i].Leader >= 0 && p.Leader != before[i].Leader:
				suspect(topic, before[i].Leader, afterMove)
			case p.Leader < 0: // the wait began when the partition lost its leader
			case p.LeaderEpoch != before[i].LeaderEpoch:
				suspect(topic, p.Leader, afterRestart)
			case stalled:
				suspect(topic, p.Leader, AfterStall)
			}
		}
	}
}

// lacks reports whether a broker has a replica of the partition that is down or out of sync.
func lacks(p client.PartitionState, broker int32) bool {
	return slices.Contains(p.Replicas, broker) && (p.Leader < 0 || !slices.Contains(p.ISR, broker))
}

// isBack reports whether a broker has replicas of some partitions, and all of them are in sync.
func isBack(partitions []client.PartitionState, broker int32) bool {
	return slices.ContainsFunc(partitions, func(p client.PartitionState) bool { return slices.Contains(p.Replicas, broker) }) &&
		!slices.ContainsFunc(partitions, func(p client.PartitionState) bool { return lacks(p, broker) })
}

// partitionsOf returns a topic's partitions, or nil if the topic doesn't exist.
func partitionsOf(metadata map[string]*client.Topic, topic string) []client.PartitionState {
	return cmp.Or(metadata[topic], &client.Topic{}).Partitions
}
