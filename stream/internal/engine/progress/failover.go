package progress

import (
	"maps"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/kafka/failover"
	"github.com/leatlog/leat/internal/plan"
)

// Failovers decides when an input topic's end offsets can't be trusted, because records may be on their way.
//
// While producers may be failing over, it treats the topic like one whose feed is down (see [Snapshot.Fed]), which holds back
// proofs of order, idleness and the clock, here and downstream.
//
// A silent follower hides records too. The leader has appended a payment at 11:59:57, but the high watermark stands still
// until the follower leaves the ISR. So the topic counts as fed only until the last snapshot whose appended records are visible.
// Snapshots should have [Snapshot.Appended] for the watched topics.
//
// Each process decides for itself while it takes snapshots, and otherwise copies Pending from the reports. It is not safe
// for concurrent use.
type Failovers struct {
	failover.Watch

	// visible tracks each partition's high watermark as it follows the end of the leader's log.
	visible map[client.Partition]Freshness
	// lastBegan is when the previous snapshot began.
	lastBegan time.Time
}

// NewFailovers returns the failovers of the topics that other programs write. The app's own writers need no wait, because
// snapshots show how far they are.
func NewFailovers(p *plan.Physical, limits Limits) Failovers {
	f := Failovers{Timeout: limits.Failover}
	for _, s := range p.Sources() {
		if !s.Internal && !s.Redrive && p.FeedOf(s.Name) == nil {
			f.Topics = append(f.Topics, s.Name)
		}
	}
	return f
}

// Observe takes the next snapshot, which finished at now. It returns a copy in which the topics with a pending failover
// expect more records.
func (f *Failovers) Observe(s *Snapshot, now time.Time, isSilent func(broker int32) bool) *Snapshot {
	held := *s
	held.Fed = map[string]int64{}
	maps.Copy(held.Fed, s.Fed)
	resumed := f.awaitFollowers(&held)
	took := time.Duration(s.Ended-s.Began) * time.Millisecond
	f.Watch.Observe(failover.Look{Metadata: s.Metadata, IsOffline: s.Offline, Ended: now, Took: took, HasResumed: resumed}, isSilent)
	f.lastBegan = time.UnixMilli(s.Began)
	for _, w := range f.Pending {
		held.Fed[w.Topic] = 0
	}
	return &held
}

// awaitFollowers lowers s.Fed for the topics with records that are appended but not yet visible. It reports whether
// replication has resumed after a stall, during which producers were blocked.
func (f *Failovers) awaitFollowers(s *Snapshot) (resumed bool) {
	visible := make(map[client.Partition]Freshness, len(s.Appended))
	for p, appended := range s.Appended {
		v := f.visible[p]
		wasStalled := !v.goalAt.IsZero() && f.lastBegan.Sub(v.goalAt) >= failover.AfterStall
		v.goal = min(v.goal, appended) // a new leader may lack the records
		until := v.Observe(Partition{Committed: s.Topics[p.Topic][p.Partition].End, End: appended}, time.UnixMilli(s.Began))
		s.Fed[p.Topic] = min(s.fedUntil([]string{p.Topic}), max(0, until.UnixMilli()))
		resumed = resumed || (wasStalled && v.goalAt.After(f.lastBegan))
		visible[p] = v
	}
	f.visible = visible
	return resumed
}
