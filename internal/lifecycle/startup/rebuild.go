package startup

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/engine/redrive"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/lifecycle/deploy"
	"github.com/leatlog/leat/internal/lifecycle/plantopic"
	"github.com/leatlog/leat/internal/lifecycle/rebuild"
	"github.com/leatlog/leat/stream/report"
)

// PendingRebuild returns the rebuild that Prepare has found necessary, or nil, and the manifest that was recorded then.
func (c *Checker) PendingRebuild() (*deploy.Rebuild, *deploy.Manifest, error) {
	if c.atStart.rebuild == nil {
		return nil, nil, nil
	}
	if c.atStart.recorded == nil { // the previous version was stateless and left no plan
		return c.atStart.rebuild, &deploy.Manifest{App: c.app}, nil
	}
	serving, err := deploy.DecodeManifest(c.atStart.recorded)
	return c.atStart.rebuild, serving, err
}

// AdoptedRebuilds returns the IDs of the rebuilds whose changelogs the app has. Call it after Settle.
func (c *Checker) AdoptedRebuilds() []string {
	return slices.Compact(slices.Sorted(maps.Values(c.atStart.manifest.Rebuilds())))
}

// useRecordedChangelogs points the plan's stores at the changelogs that the app adopted from earlier rebuilds.
func (c *Checker) useRecordedChangelogs(ctx context.Context) error {
	recorded, err := plantopic.ReadManifest(ctx, c.client, c.app)
	if err != nil && !errors.Is(err, deploy.ErrManifest) { // the comparison will report an unreadable manifest
		return err
	}
	c.topics.UseRebuilds(recorded.Rebuilds())
	return nil
}

// CheckRebuild returns a [report.PlanError] if the deploy would now be refused, for example because a dead letter has
// arrived during the rebuild. The process must find that out before it reports ready, because the serving processes
// will then be stopped. Call it between Prepare and Settle.
func (c *Checker) CheckRebuild(ctx context.Context) error {
	commits, err := plantopic.ReadCommits(ctx, c.client, c.app, false)
	if err != nil {
		return err
	}
	planTopics, err := c.client.Topics(ctx, plan.ManifestTopicName(c.app))
	if err != nil {
		return err
	}
	found, _, err := c.lastManifests(ctx, len(planTopics) > 0)
	if err != nil {
		return err
	}
	v, err := c.judge(ctx, found, commits, false)
	if err != nil && c.isChanging(ctx, v.recorded) { // another copy of this program may be taking over, so the refusal isn't final
		return errors.New("the app's group or plan is changing")
	}
	if err == nil && !c.hasChangelogsOf(v) {
		return &report.PlanError{Differences: []string{errOtherRebuild.Error()}}
	}
	return err
}

// DeadLetterCounters has a counter for each dead-letter topic.
type DeadLetterCounters map[string]*redrive.Counter

// CheckDeadLetters is the part of [Checker.CheckRebuild] that a ready process keeps repeating. If it noticed a new dead
// letter only at the cutover, the previous version would already be gone. Pass the same counters each time, so that
// only new dead letters are read.
func (c *Checker) CheckDeadLetters(ctx context.Context, counters DeadLetterCounters) error {
	compared := &deploy.Comparison{Running: c.atStart.previous, Program: c.atStart.manifest, Rebuild: c.atStart.rebuild}
	if err := c.refuseDeadLetters(ctx, compared, counters); err != nil {
		return err
	}
	if len(compared.Differences) > 0 {
		return refusal(compared.Differences)
	}
	return nil
}

var errOtherRebuild = errors.New("the app or its input has changed since this process started, and now needs a different rebuild: start the process again")

// hasChangelogsOf reports whether v's manifest uses the same rebuilt changelogs that this process chose at startup.
func (c *Checker) hasChangelogsOf(v verdict) bool {
	inUse := &deploy.Manifest{Stores: v.manifest.Stores}
	return maps.Equal(inUse.Rebuilds(), c.topics.Manifest().Rebuilds())
}

// refuseDeadLetters refuses a rebuild while dead letters wait. The rebuild reads their records again, so a redrive would
// count them twice.
func (c *Checker) refuseDeadLetters(ctx context.Context, compared *deploy.Comparison, counters DeadLetterCounters) error {
	topics := compared.Running.Topics
	if !compared.Running.IsRecorded() {
		topics = compared.Program.Topics
	}
	for _, t := range topics {
		if t.Role != "sink" || t.Value != "" { // only outputs without a serde are dead-letter topics
			continue
		}
		if counters[t.Topic] == nil {
			counters[t.Topic] = &redrive.Counter{App: c.app, Topic: t.Topic}
		}
		letters := counters[t.Topic]
		if err := letters.Update(ctx, c.client); err != nil && !errors.Is(err, client.ErrUnknownTopic) {
			return fmt.Errorf("look for dead letters before the rebuild: %w", err)
		}
		if slices.ContainsFunc(letters.Operators, compared.MayReplay) {
			compared.RefuseRebuild(t.Operator, "dead letters are waiting in topic "+t.Topic,
				fmt.Sprintf("if the previous version is running and can process them now, use `leat app redrive %s`; "+
					"otherwise add --discard, after which only the rebuilt stores will include their records; "+
					"if more keep arriving, stop the previous version before you discard them", t.Topic))
		}
	}
	return nil
}

// refuseRedriven refuses a rebuild while the app has yet to process some redriven dead letters.
func (c *Checker) refuseRedriven(ctx context.Context, compared *deploy.Comparison) error {
	var redrives []deploy.Place
	for _, source := range compared.Running.Redrives {
		redrives = append(redrives, deploy.Place{Operator: source, Topic: plan.RedriveTopic(c.app, source)})
	}
	waiting, err := plantopic.Waiting(ctx, c.client, c.app, redrives)
	for _, p := range waiting {
		compared.RefuseRebuild(p.Operator, "redriven dead letters are waiting in topic "+p.Topic, "let the previous program process them")
	}
	return err
}

// compareSkew adds any skew in the rebuild's input to a comparison. admitted is set at the cutover.
func (c *Checker) compareSkew(ctx context.Context, compared *deploy.Comparison, admitted bool) error {
	skew, _, err := c.times.measureSkew(ctx, compared.Rebuild, compared.Running)
	if err != nil || skew == nil {
		return err
	}
	if admitted { // if the previous version caught up just before it stopped, the skew comes from a late producer
		if c.atStart.rebuild == nil {
			return errOtherRebuild
		}
		isUnconfirmed, err := rebuild.AwaitsCatchUp(ctx, c.client, plan.RebuildApp(c.app, c.atStart.rebuild.ID))
		if isUnconfirmed {
			compared.AddSkew(skew, false)
		}
		return err
	}
	group, err := c.client.DescribeGroup(ctx, c.app)
	if err != nil {
		return err
	}
	compared.AddSkew(skew, len(group.Members) > 0)
	return nil
}

// CheckSkew returns an error while the previous version must keep running, because it lags in some of the rebuild's
// input partitions. It can take a few seconds. Call it between Prepare and Settle.
//
// Skew alone isn't a reason to wait. If one producer is always an hour late, the skew never goes away, and the new
// version would have seen the same order.
func (c *Checker) CheckSkew(ctx context.Context) error {
	skew, ends, err := c.times.measureSkew(ctx, c.atStart.rebuild, c.atStart.previous)
	if err != nil || skew == nil {
		return err
	}
	if c.backlog.AwaitRead(ctx, ends, caughtUpWithin+c.cfg.CommitInterval) {
		return nil
	}
	return fmt.Errorf("%v: this process will report ready when that version has caught up", skew)
}
