package memcluster

import (
	"maps"
	"math"
	"time"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/engine/progress"
	"github.com/leatlog/leat/stream/internal/engine/task"
	"github.com/leatlog/leat/stream/internal/lifecycle/cut"
	"github.com/leatlog/leat/stream/internal/lifecycle/deploy"
	"github.com/leatlog/leat/stream/internal/lifecycle/rowdiff"
)

// Rebuild ties a rebuild's cluster to the serving program's. All views of the rebuild's cluster share it.
type Rebuild struct {
	// ServingHasStopped must be set while the app waits for the rebuild to complete.
	ServingHasStopped bool
	// Missed has the targets that the serving program hadn't reached when it stopped.
	Missed plan.Offsets
	// Over must be set when the app adopts the rebuild. The rebuild's processes then stop following the serving program.
	Over bool
	// Written counts the records that the rebuild has committed.
	Written int

	own, serving *Cluster
	steering     *cut.Rebuild
	// newEnds has the ends of the new inputs at the start of the rebuild, which reads at least that far.
	newEnds plan.Offsets
}

// follower is one rebuild process's view of the serving program's position, which is called the cut.
type follower struct {
	// cut is nil until the first poll.
	cut *task.Cut
	// endedAtCut is set if the trackers' last snapshot hid all input beyond the cut.
	endedAtCut bool
}

// StartRebuild returns the cluster for the rebuild's workers. The serving program can keep running.
func (d *Deploy) StartRebuild() (*Cluster, error) {
	app := plan.RebuildApp(d.App, d.Rebuild.ID)
	p := cut.Plan(d.next.plan, d.App, d.Rebuild, d.next.layout.Partitions).Using(d.next.plan.Registry)
	c, err := Launch(p, app, d.serving.Log, d.serving.newPartitions)
	if err != nil {
		return nil, err
	}
	c.Deployment = deploy.Deployment(c.Manifest)
	d.Rebuild.Seeds.AddTo(c.Deployment)
	c.Rebuild = &Rebuild{own: c, serving: d.serving, steering: cut.New(d.Running, d.Rebuild, p, c.limits.Idle)}
	c.Rebuild.newEnds = plan.Offsets{}
	for _, topic := range d.Rebuild.NewInputs {
		c.Rebuild.newEnds[topic] = c.Snapshot(time.Time{}).Ends(topic)
	}
	return c, nil
}

// Position compares the rebuild's commits with the serving program's.
func (r *Rebuild) Position(now time.Time) *cut.Position {
	topics, _ := r.steering.ServingTopics()
	targets := maps.Clone(r.newEnds)
	maps.Copy(targets, r.Missed)
	return r.steering.At(r.own.Snapshot(now), r.serving.snapshotOf(topics, now), r.ServingHasStopped, targets)
}

// Verify returns the outcome of a complete rebuild, or an error if an app would refuse to adopt it.
func (d *Deploy) Verify(r *Rebuild, now time.Time) (deploy.Outcome, error) {
	rows := map[string]rowdiff.Counts{}
	for _, table := range d.Rebuild.Tables() {
		sample := rowdiff.NewSample(table, math.MaxInt)
		for side, changelog := range table.Changelogs {
			for partition, records := range r.own.Log[changelog] {
				for i := range records {
					sample.Add(rowdiff.Side(side), int32(partition), &records[i])
				}
			}
		}
		rows[table.Store] = sample.Count()
	}
	result := d.Rebuild.Verify(r.own.Offsets(), rows)
	d.Amend(result.Refusals)
	outcome := r.Position(now).Outcome()
	outcome.Findings = result.Findings
	return outcome, d.Refusal()
}

// Discard deletes the topics of a rebuild that has failed, and empties the outputs that it has written.
func (r *Rebuild) Discard() {
	c := r.own
	_, written, _ := c.plan.Topics(c.app)
	for _, topic := range written {
		clear(c.Log[topic])
	}
	for _, topic := range c.Manifest.InternalTopics() {
		delete(c.Log, topic)
	}
}

// ReadCut refreshes a rebuild's target position without measuring progress. A process that receives its progress from
// another process calls it instead of [Cluster.Poll].
func (c *Cluster) ReadCut(now time.Time) {
	if c.Rebuild != nil && !c.Rebuild.Over {
		c.follower.cut = c.Rebuild.Position(now).Cut
	}
}

// followCut refreshes the rebuild's target position. If the serving program has drained, it returns a snapshot whose
// inputs end at that position.
func (c *Cluster) followCut(s *progress.Snapshot, now time.Time) *progress.Snapshot {
	if c.Rebuild.Over {
		return s
	}
	position := c.Rebuild.Position(now)
	endsAtCut := position.Cut.Drained
	if endsAtCut && !c.follower.endedAtCut { // reset the trackers, which may be waiting for records beyond the cut
		for _, tracker := range c.trackers {
			tracker.Fail()
		}
	}
	c.follower = follower{cut: position.Cut, endedAtCut: endsAtCut}
	if endsAtCut {
		return position.EndAtCut(s)
	}
	return s
}
