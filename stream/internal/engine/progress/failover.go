package progress

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
)

const (
	// afterMove is how long producers need to find a new leader if the old one has answered or refused their requests.
	// franz-go is the slowest, because it looks up leaders only every five seconds.
	afterMove = 6 * time.Second
	// afterRestart is how long producers need to reconnect to a leader that has refused them for a while. librdkafka pauses
	// for up to ten seconds between attempts.
	afterRestart = 12 * time.Second
	// afterStall is how long a leader needs for the requests that have queued up while it was slow or suspended. It is also
	// the shortest snapshot that counts as a stall.
	afterStall = time.Second
)

// Failover is a wait for the producers of an input topic, which may still hold records that they had sent to a broker.
type Failover struct {
	Topic  string
	Broker int32
	// Silent is set if the broker neither answered nor refused a connection. Since is when the app noticed the failure.
	Silent bool
	Since  time.Time
	// Wait is how long producers need once all of the topic's leaders answer. Until is zero before that.
	Wait  time.Duration
	Until time.Time
}

// Failovers decides when an input topic's end offsets can't be trusted, because records may be on their way.
//
// Suppose that the leader of customers/0 loses power at 12:00:00. No snapshot has the partition's end offset until the
// cluster has elected another leader at 12:00:09, so the app waits anyway. But librdkafka waits for the old leader's answer
// until 12:01:00, and meanwhile the partition looks empty. So Failovers treats the topic like one whose feed is down (see
// [Snapshot.Fed]), which holds back proofs of order, idleness and the clock, here and downstream.
//
// A silent follower hides records too. The leader has appended a payment at 11:59:57, but the high watermark stands still
// until the follower leaves the ISR. So the topic counts as fed only until the last snapshot whose appended records are visible.
//
// Each process decides for itself while it takes snapshots, and otherwise copies Pending from the reports. It is not safe
// for concurrent use.
type Failovers struct {
	// Pending lists the waits that haven't ended. Observe replaces the slice, so a [Report] can share it.
	Pending []Failover
	// Topics lists the watched topics. Snapshots should have [Snapshot.Appended] for them.
	Topics []string

	timeout time.Duration
	// visible tracks each partition's high watermark as it follows the end of the leader's log.
	visible map[client.Partition]Freshness
	// last is the previous snapshot's metadata, or nil, and lastBegan is when it began. lastTook is how long the recent snapshots took at most.
	last      map[string]*client.Topic
	lastBegan time.Time
	lastTook  time.Duration
}

// NewFailovers returns the failovers of the topics that other programs write. The app's own writers need no wait, because
// snapshots show how far they are.
func NewFailovers(p *plan.Physical, limits Limits) Failovers {
	f := Failovers{timeout: limits.Failover}
	for _, s := range p.Sources() {
		if !s.Internal && !s.Redrive && p.FeedOf(s.Name) == nil {
			f.Topics = append(f.Topics, s.Name)
		}
	}
	return f
}

// Forget discards the known leaders. Call it when the process stops taking snapshots.
func (f *Failovers) Forget() { f.last = nil }

// Fail records that a snapshot could not be read, which any leader may have caused. isSilent calls a broker.
func (f *Failovers) Fail(now time.Time, isSilent func(broker int32) bool) {
	f.begin(f.last, true, now, isSilent)
}

// Observe takes the next snapshot, which finished at now. It returns a copy in which the topics with a pending failover
// expect more records.
func (f *Failovers) Observe(s *Snapshot, now time.Time, isSilent func(broker int32) bool) *Snapshot {
	held := *s
	held.Fed = map[string]int64{}
	maps.Copy(held.Fed, s.Fed)
	resumed := f.awaitFollowers(&held)
	took := time.Duration(s.Ended-s.Began) * time.Millisecond
	stalled := took > max(afterStall, 2*f.lastTook) // a cluster that is often slow must not hold back the app forever
	f.begin(s.Metadata, stalled || resumed, now, isSilent)
	f.last = s.Metadata
	f.lastBegan = time.UnixMilli(s.Began)
	f.lastTook = max(took, f.lastTook*3/4)

	var pending []Failover
	for _, w := range f.Pending {
		wait := min(w.Wait, f.timeout)
		if isBack(partitionsOf(s.Metadata, w.Topic), w.Broker) {
			// The broker is back, and answers the producers. But TCP may pause for as long again before it resends a request.
			wait = min(wait, afterMove+now.Sub(w.Since))
		}
		if until := now.Add(wait); !s.Offline(w.Topic) && (w.Until.IsZero() || until.Before(w.Until)) {
			w.Until = until
		}
		if w.Until.IsZero() || now.Add(-took).Before(w.Until) { // the end offsets may be as old as the snapshot's first request
			pending = append(pending, w)
			held.Fed[w.Topic] = 0
		}
	}
	f.Pending = pending
	return &held
}

// awaitFollowers lowers s.Fed for the topics with records that are appended but not yet visible. It reports whether
// replication has resumed after a stall, during which producers were blocked.
func (f *Failovers) awaitFollowers(s *Snapshot) (resumed bool) {
	visible := make(map[client.Partition]Freshness, len(s.Appended))
	for p, appended := range s.Appended {
		v := f.visible[p]
		wasStalled := !v.goalAt.IsZero() && f.lastBegan.Sub(v.goalAt) >= afterStall
		v.goal = min(v.goal, appended) // a new leader may lack the records
		until := v.Observe(Partition{Committed: s.Topics[p.Topic][p.Partition].End, End: appended}, time.UnixMilli(s.Began))
		s.Fed[p.Topic] = min(s.fedUntil([]string{p.Topic}), max(0, until.UnixMilli()))
		resumed = resumed || (wasStalled && v.goalAt.After(f.lastBegan))
		visible[p] = v
	}
	f.visible = visible
	return resumed
}

// begin starts a wait for each broker that has lost the lead of an input partition, or may have stalled a snapshot.
func (f *Failovers) begin(metadata map[string]*client.Topic, stalled bool, now time.Time, isSilent func(int32) bool) {
	f.Pending = slices.Clone(f.Pending)
	silent := map[int32]bool{}
	suspect := func(topic string, broker int32, wait time.Duration) {
		i := slices.IndexFunc(f.Pending, func(w Failover) bool { return w.Topic == topic && w.Broker == broker && w.Until.IsZero() })
		if i < 0 {
			i = len(f.Pending)
			f.Pending = append(f.Pending, Failover{Topic: topic, Broker: broker, Since: now})
		}
		w := &f.Pending[i]
		if _, called := silent[broker]; !called {
			silent[broker] = w.Silent || isSilent(broker)
		}
		w.Wait = max(w.Wait, wait)
		if silent[broker] {
			w.Silent = true
			w.Wait = f.timeout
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
				suspect(topic, p.Leader, afterStall)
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
