// Package memcluster runs workers without a broker, on one goroutine. Topics are slices, a transaction is a list of
// pending records, and background jobs run synchronously. It is used by packages streamtest and schedule, and by the
// worker's scripted tests.
package memcluster

import (
	"cmp"
	"context"
	"math"
	"slices"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/kafka/record"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/state/changelog"
	"github.com/leatlog/leat/state"
	"github.com/leatlog/leat/stream/internal/engine/assign"
	"github.com/leatlog/leat/stream/internal/engine/checkpoint"
	"github.com/leatlog/leat/stream/internal/engine/progress"
	"github.com/leatlog/leat/stream/internal/engine/task"
	"github.com/leatlog/leat/stream/internal/engine/worker"
	"github.com/leatlog/leat/stream/internal/lifecycle/deploy"
	"github.com/leatlog/leat/stream/internal/manifest"
)

// Cluster has the topics and the committed offsets of one app. It implements [worker.Topics].
type Cluster struct {
	Log Topics
	// Manifest is the manifest that a real app would have recorded. [New] leaves it nil.
	Manifest *manifest.Manifest
	// Rebuild is nil unless the app is a rebuild.
	Rebuild *Rebuild
	// Commits is the number of commits so far.
	Commits int
	// Present is the time beyond which event times lie in the future, in milliseconds since the epoch. If it is 0, none does.
	Present int64
	// Backlog makes feeds report that further records are on their way.
	Backlog bool
	// Ended is set while the input counts as ended, see [progress.Tracker].
	Ended bool
	// NoClock is set if the tasks' clocks stand still. Their timers on the clock then never fire, so no reader may wait for them.
	NoClock bool
	// Drain, Targets and Deployment are passed to the workers by [Cluster.Configure].
	Drain      bool
	Targets    plan.Offsets
	Deployment *plan.Deployment
	// Others returns the other apps that use the same topics. It may be nil. Life is what those apps find out about this one.
	Others func() []*Cluster
	Life   progress.UpstreamLife

	plan      *plan.Physical
	app       string
	layout    *assign.Layout
	committed map[client.Partition]checkpoint.Commit
	limits    progress.Limits
	// trackers and progress are keyed by sub-topology ID.
	trackers map[int]*progress.Tracker
	progress map[int]plan.Progress
	follower follower
	upstream upstream
	// newPartitions returns the partition count for an input or output that a deploy adds.
	newPartitions func(topic string) int32

	// OffsetLookups counts the calls of [Host.ListOffsets].
	OffsetLookups int
}

// New returns a cluster with the plan's changelogs and the topics in partitions, all empty. partitions maps topic
// names to partition counts.
func New(p *plan.Physical, app string, layout *assign.Layout, partitions map[string]int32) *Cluster {
	c := &Cluster{Log: make(map[string][][]plan.Record), plan: p, app: app, layout: layout, committed: make(map[client.Partition]checkpoint.Commit)}
	c = c.View(progress.Limits{Idle: progress.DefaultLimits.Idle}) // producers have no delay here, so ordered tasks need not wait for them
	for name, n := range partitions {
		c.Log[name] = make([][]plan.Record, n)
	}
	for _, id := range layout.Tasks { // in the order of their partitions
		for _, spec := range p.Of(id).Stores {
			topic := plan.ChangelogTopic(app, spec)
			c.Log[topic] = append(c.Log[topic][:id.Partition], nil) // the app may also read the topic of a permanent store
		}
	}
	return c
}

// View returns the cluster as seen by a newly started process. The view shares the topics and offsets, but has its
// own progress trackers and commit count.
func (c *Cluster) View(limits progress.Limits) *Cluster {
	view := *c
	view.limits = limits
	view.Commits = 0
	view.follower = follower{}
	view.upstream = upstream{}
	view.trackers = make(map[int]*progress.Tracker)
	view.progress = make(map[int]plan.Progress)
	for _, s := range c.plan.SubTopologies {
		if s.NeedsProgress() {
			view.trackers[s.ID] = progress.NewTracker(c.plan, c.app, s.ID, limits)
		}
	}
	return &view
}

// Plan returns the app's plan, in which rebuilt stores use their new changelogs.
func (c *Cluster) Plan() *plan.Physical { return c.plan }

// Configure fills in the parts of a worker's configuration that describe the app, and returns cfg.
func (c *Cluster) Configure(cfg *worker.Config) *worker.Config {
	cfg.App = c.app
	cfg.Plan = c.plan
	cfg.Drain = c.Drain
	cfg.Present = func() int64 { return cmp.Or(c.Present, math.MaxInt64) }
	cfg.Targets = func() plan.Offsets { return c.Targets }
	cfg.Deployment = func() *plan.Deployment { return c.Deployment }
	cfg.Provenance = func(client.Partition, int64) checkpoint.Provenance {
		return checkpoint.Provenance{At: cfg.Now().Unix()}
	}
	if c.Rebuild != nil {
		cfg.Cut = func() *task.Cut { return c.follower.cut }
	}
	return cfg
}

// Committed returns the last commit for a partition, or a zero value.
func (c *Cluster) Committed(p client.Partition) checkpoint.Commit { return c.committed[p] }

// Append adds a record to a partition, without copying its key or value.
func (c *Cluster) Append(to client.Partition, r plan.Record) {
	r.Offset = c.end(to)
	c.Log[to.Topic][to.Partition] = append(c.Log[to.Topic][to.Partition], r)
}

func (c *Cluster) end(p client.Partition) int64 { return int64(len(c.Log[p.Topic][p.Partition])) }

// Poll measures the progress of all sub-topologies. In a rebuild, it also reads the serving program's position. It
// returns false if neither is needed.
func (c *Cluster) Poll(now time.Time) bool {
	if len(c.trackers) == 0 && c.Rebuild == nil {
		return false
	}
	snapshot := c.awaitUpstream(c.Snapshot(now), now)
	if c.Rebuild != nil {
		snapshot = c.followCut(snapshot, now)
	}
	var horizons progress.Horizons
	if c.Drain {
		snapshot, horizons = snapshot.Draining(c.plan, c.app)
	}
	for sub, tracker := range c.trackers {
		tracker.Ended = c.Ended
		if c.Drain {
			c.progress[sub] = tracker.ObserveDraining(snapshot, horizons)
		} else {
			c.progress[sub] = tracker.Observe(snapshot)
		}
	}
	return true
}

// Snapshot returns the offsets of the topics that the app reads.
func (c *Cluster) Snapshot(now time.Time) *progress.Snapshot {
	read, _, changelogs := c.plan.Topics(c.app)
	s := c.snapshotOf(read, now)
	for _, topic := range changelogs {
		s.IDs[topic] = [16]byte{}
	}
	return s.Backfilling(c.plan, c.app, c.Deployment)
}

func (c *Cluster) snapshotOf(topics []string, now time.Time) *progress.Snapshot {
	s := progress.NewSnapshot(now.UnixMilli())
	for _, topic := range slices.Compact(slices.Sorted(slices.Values(topics))) {
		s.IDs[topic] = [16]byte{}
		for p, records := range c.Log[topic] {
			o := c.position(client.Partition{Topic: topic, Partition: int32(p)})
			if c.NoClock {
				o.Checkpoint.Task.Promises = slices.DeleteFunc(slices.Clone(o.Checkpoint.Task.Promises), isForClockTimers)
			}
			s.Add(topic, o.Offset, o.Checkpoint, int64(len(records)))
		}
	}
	return s
}

func isForClockTimers(p checkpoint.Promise) bool {
	return p.Topic == checkpoint.SumOf(checkpoint.ClockTimers)
}

// Offsets returns all committed offsets.
func (c *Cluster) Offsets() deploy.Commits {
	commits := deploy.Commits{}
	for p, o := range c.committed {
		commits.Add(p.Topic, p.Partition, o.Offset, o.Checkpoint)
	}
	return commits
}

// Positions implements worker.Topics, as do the methods after it.
func (c *Cluster) Positions(_ context.Context, _ plan.TaskID, partitions []client.Partition) (map[client.Partition]worker.Position, error) {
	at := make(map[client.Partition]worker.Position)
	for _, p := range partitions {
		position := c.position(p)
		if c.Rebuild != nil && !position.Committed {
			position.Offset = c.Rebuild.steering.FirstOffset(p.Topic, p.Partition)
			anyTime := time.Unix(0, 0) // only watermarks depend on the time
			position.Checkpoint = c.Rebuild.Position(anyTime).FirstCheckpoint(p.Topic, p.Partition, position.Offset)
		} else if c.Deployment != nil && c.Deployment.Preloaded.At(p.Topic, p.Partition) > position.Offset {
			skipped := checkpoint.Commit{Checkpoint: position.Checkpoint}.SkipTo(c.Deployment.Preloaded.At(p.Topic, p.Partition))
			position = worker.Position{Offset: skipped.Offset, Checkpoint: skipped.Checkpoint}
		}
		at[p] = position
	}
	return at, nil
}

func (c *Cluster) position(p client.Partition) worker.Position {
	if commit, ok := c.committed[p]; ok {
		return worker.Position{Offset: commit.Offset, Committed: true, Checkpoint: commit.Checkpoint}
	}
	return worker.Position{Checkpoint: checkpoint.Initial()}
}

func (c *Cluster) Bounds(_ context.Context, p client.Partition) (changelog.Bounds, error) {
	return changelog.Bounds{End: c.end(p), TombstoneRetention: record.TombstonesForever}, nil
}

func (c *Cluster) Progress(sub int) plan.Progress    { return c.progress[sub] }
func (c *Cluster) Layout() *assign.Layout            { return c.layout }
func (c *Cluster) PlanID() state.LogID               { return state.LogID{} }
func (c *Cluster) Processed(client.Partition, int64) {}
func (c *Cluster) Expired(client.Partition, int64)   {}

// feed reads a partition.
type feed struct {
	host      *Host
	partition client.Partition
	next      int64
}

func (f *feed) Next() (*worker.Chunk, error) {
	cluster := f.host.cluster
	rest := cluster.Log[f.partition.Topic][f.partition.Partition][f.next:]
	n := len(rest)
	if f.host.Fetch != nil {
		limit := f.host.Fetch(f.partition)
		if limit == 0 {
			return nil, nil
		}
		n = min(n, limit)
	}
	f.next += int64(n)
	return &worker.Chunk{Records: rest[:n], Next: f.next, LeaderEpoch: -1, CaughtUp: n == len(rest) && !cluster.Backlog}, nil
}

func (f *feed) Close() {}
