package startup

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/lifecycle/deploy"
	"github.com/leatlog/leat/stream/internal/lifecycle/plantopic"
	"github.com/leatlog/leat/stream/internal/manifest"
)

// compareWithoutPlan checks the program against an app that has no recorded plan. The app is new, has been reset, or has lost its
// plan topic.
func (c *Checker) compareWithoutPlan(ctx context.Context, v *verdict, at stage) error {
	mine := c.Topics.Manifest()
	read, _, _ := c.Topics.Plan().Topics(c.App)
	hasRead := slices.ContainsFunc(read, v.commits.HasRead)
	existing, err := c.Client.TopicNames(ctx)
	if err != nil {
		return err
	}
	own := manifest.New(c.Topics.Plan().WithRebuilds(nil), c.App, nil).InternalTopics()
	isPlanLost := slices.ContainsFunc(own, func(topic string) bool { return slices.Contains(existing, topic) })

	// If the app has offsets but none of its stores, as after a reset that had to keep some offsets, the stores have missed records.
	// That is the same as adding them to a program that had none.
	var old *manifest.Manifest
	if hasRead && mine.Durable() && !isPlanLost {
		old = &manifest.Manifest{App: c.App}
	}
	v.compared, err = c.comparePlans(ctx, old, v.manifest, at)
	if err != nil {
		return err
	}
	if lost := lostWithPlan(mine, read, existing, v.commits); isPlanLost && hasRead && lost != "" {
		v.compared.Refuse(fmt.Sprintf("the plan in topic %s is gone, and %s: "+
			"restore a savepoint; or, only if the inputs still have all of their records, "+
			"start over by deleting those of the topics %v that exist and running `leat app reset %s`",
			plan.ManifestTopicName(c.App), lost, mine.InternalTopics(), c.App))
	}

	v.restructures = true
	v.previous = mine
	if !isPlanLost {
		v.previous, err = c.firstPredecessor(ctx, v)
		if err != nil {
			return err
		}
	}
	v.previous.RescaledTo = c.Rescale
	if v.record.Generation > 0 || v.commits.FollowReset() { // a restore or reset replaced the sink topics on purpose
		v.previous.Renew(v.manifest.SinkTopics()...)
	}
	return nil
}

// firstPredecessor returns the manifest from which the first program takes over, with what a reset has kept.
func (c *Checker) firstPredecessor(ctx context.Context, v *verdict) (*manifest.Manifest, error) {
	saved, err := plantopic.LastingFormatsOf(v.record)
	if err != nil {
		return nil, err
	}
	predecessor := v.compared.Program.FirstPredecessor(saved)
	return predecessor, plantopic.ForgetDeleted(ctx, c.Client, predecessor)
}

// lostWithPlan says what else an app needs that has lost its plan, or returns "". The app reads the topics in read, and those in
// existing are all that the cluster has.
func lostWithPlan(m *manifest.Manifest, read, existing []string, commits deploy.Commits) string {
	isFromRebuild := func(name string) bool { return strings.HasPrefix(name, plan.RebuildApp(m.App, "")) }
	isMissing := func(name string) bool { return !slices.Contains(existing, name) }
	mayBeImported := func(input string) bool { return m.ReadsEvents(input) && !commits.HasRead(input) }
	switch {
	case slices.ContainsFunc(existing, isFromRebuild):
		return "only it said which changelogs a rebuild has replaced"
	case commits.FollowReset(): // another process is creating the topics
		return ""
	case slices.ContainsFunc(m.InternalTopics(), isMissing):
		return "so are some of the app's other topics"
	case slices.ContainsFunc(read, mayBeImported):
		return "so are the offsets that say which events the stores include"
	}
	return ""
}
