package memcluster

import (
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/engine/assign"
	"github.com/leatlog/leat/stream/internal/lifecycle/deploy"
	"github.com/leatlog/leat/stream/internal/manifest"
)

// Topics has committed records by topic and partition. A record's offset is its index.
type Topics = map[string][][]plan.Record

// Launch returns the cluster of a new app, and adds the app's missing topics to log. partitions returns the partition
// count for a missing input or output.
func Launch(p *plan.Physical, app string, log Topics, partitions func(topic string) int32) (*Cluster, error) {
	layout, sizes, err := layOut(p, app, log, partitions)
	if err != nil {
		return nil, err
	}
	c := New(p, app, layout, sizes)
	c.Manifest = manifest.New(p, app, layout.Partitions)
	c.newPartitions = partitions
	c.share(log)
	return c, nil
}

// layOut returns a plan's layout, and the partition counts of its topics.
func layOut(p *plan.Physical, app string, log Topics, partitions func(string) int32) (*assign.Layout, map[string]int32, error) {
	sizes := map[string]int32{}
	add := func(t plan.Topic) {
		if name := t.FullName(app); len(log[name]) > 0 {
			sizes[name] = int32(len(log[name]))
		} else if !t.Internal {
			sizes[name] = partitions(name)
		}
	}
	for _, sub := range p.SubTopologies {
		for _, s := range sub.Sources {
			add(s.Topic)
		}
		for _, s := range sub.Sinks {
			add(s.Topic)
		}
	}
	for _, topic := range p.Globals {
		add(plan.Topic{Name: topic})
	}
	layout, err := assign.NewLayout(p, app, sizes)
	if err != nil {
		return nil, nil, err
	}
	maps.Copy(sizes, layout.Partitions)
	return layout, sizes, nil
}

// share makes the cluster use log, after adding any of the cluster's topics that log lacks.
func (c *Cluster) share(log Topics) {
	for topic, partitions := range c.Log {
		if log[topic] == nil {
			log[topic] = partitions
		}
	}
	c.Log = log
}

// Deploy is the verdict on a new program. It is valid until the serving program commits again. The caller runs the
// workers, so it takes these steps:
//
//  1. While [Deploy.NeedsDrain] or [Deploy.ChooseTargets] asks for it, drain the serving program and compare again.
//  2. Stop if there is a [Deploy.Refusal].
//  3. If the comparison has a rebuild, run the cluster from [Deploy.StartRebuild] until it is complete.
//  4. Continue with the cluster from [Deploy.Adopt].
type Deploy struct {
	*deploy.Comparison
	// NeedsDrain is set if the deploy is refused only because records are waiting, and a drain would finish some of them.
	NeedsDrain bool

	serving, next *Cluster
}

// Compare compares a program with the one that runs on a launched cluster. It changes nothing.
//
// No record ever expires here. But a topic that is declared as compacted counts as such, as it would on a broker.
func (c *Cluster) Compare(p *plan.Physical) (*Deploy, error) {
	layout, sizes, err := layOut(p, c.app, c.Log, c.newPartitions)
	if err != nil {
		return nil, err
	}
	history := &deploy.History{Commits: c.Offsets(), Losses: map[string]deploy.Loss{}}
	for _, declared := range []map[string]plan.TopicSettings{c.plan.Declared, p.Declared} {
		for topic, settings := range declared {
			if settings.Compacted {
				history.Losses[topic] = deploy.Loss{Compacted: true}
			}
		}
	}
	program := manifest.New(p, c.app, layout.Partitions)
	assumeFeedFormats(program, c.Manifest, history.Commits)
	var d *Deploy
	_, err = deploy.Advised(program, func(edited *manifest.Manifest) (*deploy.Comparison, error) {
		attempt := &Deploy{serving: c, Comparison: deploy.NewComparison(c.Manifest, edited, history)}
		attempt.settleDifferences()
		if edited == program {
			d = attempt
		}
		return attempt.Comparison, nil
	})
	if err != nil {
		return nil, err
	}
	d.next = New(p.WithRebuilds(d.Program.Rebuilds()), c.app, layout, sizes)
	d.JudgeRollback(history)
	return d, nil
}

// settleDifferences resolves the differences that depend on the app's records, as plantopic.Compare does.
func (d *Deploy) settleDifferences() {
	c := d.serving
	d.Differences = slices.DeleteFunc(d.Differences, func(difference deploy.Difference) bool {
		leftovers := difference.Leftovers()
		return leftovers != nil && !slices.ContainsFunc(manifest.TopicsOf(leftovers), c.hasRecords)
	})
	if d.Rebuild != nil {
		for _, topic := range d.Rebuild.Outputs {
			if c.hasRecords(topic) {
				d.RefuseHistory(topic)
			}
		}
	}
	waiting := c.Snapshot(time.Time{}).Waiting(d.AbandonedPlaces())
	canAwaitDrain := func(p manifest.WaitingPlace) bool { return d.Abandoning(p).CanAwaitDrain(p) }
	d.NeedsDrain = deploy.ClassOf(d.Differences) != deploy.Incompatible && slices.ContainsFunc(waiting, canAwaitDrain)
	d.JudgeLosses(deploy.FormerStopped, waiting)
	d.Class = deploy.ClassOf(d.Differences)
	if d.Class == deploy.Incompatible {
		return
	}
	places := d.PlacesToNote()
	s := c.snapshotOf(manifest.TopicsOf(places), time.Time{})
	for _, p := range s.Waiting(places) {
		d.NoteInFlight(p, s.Ends(p.Topic))
	}
}

func (c *Cluster) hasRecords(topic string) bool {
	return slices.ContainsFunc(c.Log[topic], func(records []plan.Record) bool { return len(records) > 0 })
}

// Refusal returns an error if an app would refuse to start the new program.
func (d *Deploy) Refusal() error {
	if d.Class == deploy.Incompatible {
		return errors.New(d.String())
	}
	return nil
}

// Adopt records the new program's manifest, and returns the cluster for its workers. rebuilt is the outcome
// of the complete rebuild, if the deploy has one.
func (d *Deploy) Adopt(rebuilt deploy.Outcome) *Cluster {
	succession := d.Change.Succeed(d.serving.Offsets())
	d.Program = succession.Manifest()
	if d.Rebuild != nil {
		succession.Adopt(rebuilt)
	}
	deployment := deploy.Deployment(d.Program)
	d.next.plan = d.next.plan.WithChangedJoins(deployment)
	next := d.next.View(d.next.limits) // the trackers must follow that plan
	next.Manifest = d.Program
	next.Deployment = deployment
	next.committed = d.serving.committed
	next.newPartitions = d.serving.newPartitions
	next.share(d.serving.Log)
	return next
}

// assumeFeedFormats sets [manifest.Topic.Formats], because no feed runs here. It assumes that the previous program's feeds
// have written to each topic that the app has read.
func assumeFeedFormats(program, old *manifest.Manifest, commits deploy.Commits) {
	for _, was := range old.Topics {
		i := slices.IndexFunc(program.Topics, func(t manifest.Topic) bool { return t.Topic == was.Topic && t.Role == was.Role })
		if i >= 0 && program.Topics[i].Feed != "" && commits.HasRead(was.Topic) {
			program.Topics[i].Formats = append(slices.Clone(was.Formats), manifest.FeedFormat{Types: was.Types})
		}
	}
}
