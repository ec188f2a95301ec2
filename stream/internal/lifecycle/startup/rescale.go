package startup

import (
	"context"
	"fmt"
	"slices"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/stream/internal/lifecycle/deploy"
	"github.com/leatlog/leat/stream/internal/lifecycle/plantopic"
	"github.com/leatlog/leat/stream/internal/manifest"
	"github.com/leatlog/leat/stream/internal/topics"
)

// PrepareRescale takes the place of [Deployer.Prepare] in a process that is going to rescale the app. next is the manifest
// that the rescale will commit, and partitions has the topics that it will enlarge. The process then lays out its tasks as
// if that had happened. PrepareRescale creates the new changelogs, so that standbys can follow them.
func (d *Deployer) PrepareRescale(ctx context.Context, next *manifest.Manifest, partitions map[string]int32) error {
	d.rescales = true
	d.Topics.UseRebuilds(next.Rebuilds())
	d.Topics.AssumePartitions(partitions)
	if err := d.Topics.LayOut(ctx); err != nil {
		return err
	}
	d.Client.ExpectTopics()
	if err := d.guardEntities(ctx); err != nil {
		return err
	}
	isOther := func(t client.NewTopic) bool {
		return !slices.ContainsFunc(next.Stores, func(s manifest.Store) bool { return s.Changelog == t.Name })
	}
	if err := d.creator.CreateInternal(ctx, slices.DeleteFunc(d.creator.InternalTopics(), isOther)); err != nil {
		return err
	}
	// The topology doesn't change, so the program is its own predecessor.
	return d.startWith(ctx, verdict{compared: &deploy.Comparison{}, manifest: next, previous: next, deployment: deploy.Deployment(next)})
}

// layOut calls [topics.Set.LayOut]. If the topics no longer fit the plan, and it can tell what has changed since the last run, it adds
// the cause and a remedy to the error.
func (c *Checker) layOut(ctx context.Context, missing ...string) error {
	wrong := c.Topics.LayOut(ctx, missing...)
	if wrong == nil {
		return nil
	}
	h, err := plantopic.ReadHistory(ctx, c.Client, c.App)
	if err == nil && h.IsHeld() {
		return h.Unfinished.Refusal()
	}
	old := h.Manifest
	if err != nil || old == nil {
		return wrong
	}
	found, err := c.Client.Topics(ctx, c.Topics.Names()...)
	if err != nil {
		return wrong
	}
	for _, t := range old.Topics {
		if found[t.Topic] == nil && old.ReadsUsersTopic(t.Topic) && slices.Contains(c.Topics.Names(), t.Topic) {
			return fmt.Errorf("%s; otherwise: %w", deploy.UndeleteAdvice(t.Topic), wrong)
		}
		hasState := slices.ContainsFunc(old.Stores, func(s manifest.Store) bool { return slices.Contains(s.Sources, t.Topic) })
		if now := found[t.Topic]; hasState && now != nil && t.Partitions > 0 && int32(len(now.Partitions)) > t.Partitions {
			return fmt.Errorf("%w; topic %q had %d partitions and has %d: %w: %s", wrong, t.Topic, t.Partitions, len(now.Partitions),
				topics.ErrPartitionsAdded, deploy.NewMorePartitions(old, t.Topic, t.Partitions, int32(len(now.Partitions))).Afterwards())
		}
	}
	return wrong
}
