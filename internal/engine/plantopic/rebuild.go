package plantopic

import (
	"context"
	"errors"
	"fmt"

	"github.com/leatlog/leat/internal/engine/deploy"
	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/kafka/client"
)

// readRebuildHistory reads the facts that decide whether an app's stores can be rebuilt. admitted is
// [CompareOptions.Admitted].
func readRebuildHistory(ctx context.Context, c *client.Client, running, program *deploy.Manifest, admitted bool) (*deploy.History, error) {
	app := running.App
	h := &deploy.History{}
	if !admitted {
		group, err := c.DescribeGroup(ctx, app)
		if err != nil && !errors.Is(err, client.ErrUnknownGroup) {
			return nil, err
		}
		h.Running = err == nil && len(group.Members) > 0
	}
	var err error
	previousHasLeft := admitted && running.Structure() != program.Structure()
	h.Commits, err = ReadCommits(ctx, c, app, previousHasLeft)
	if err != nil {
		return nil, err
	}
	var inputs []string
	for _, t := range running.Topics {
		if t.Role == "source" {
			inputs = append(inputs, t.Topic)
		}
	}
	h.Losses, err = ReadLosses(ctx, c, inputs, h.Commits)
	if err != nil {
		return nil, err
	}
	h.Incarnation, err = readIncarnation(ctx, c, app)
	return h, err
}

// readIncarnation returns [deploy.History.Incarnation]. A reset replaces the plan topic, and a restore replaces its mark.
func readIncarnation(ctx context.Context, c *client.Client, app string) (string, error) {
	name := plan.ManifestTopicName(app)
	topics, err := c.Topics(ctx, name)
	if err != nil {
		return "", err
	}
	if topics[name] == nil {
		return "", fmt.Errorf("topic %q: %w", name, client.ErrUnknownTopic)
	}
	h, err := ReadHistory(ctx, c, app)
	return fmt.Sprint(topics[name].ID, h.Mark.Restore), err
}

// CheckNotAdopted returns an error if an app ID belongs to a rebuild whose changelogs its app has adopted.
func CheckNotAdopted(ctx context.Context, c *client.Client, id string) error {
	app, isRebuild := plan.RebuildOwner(id)
	if !isRebuild {
		return nil
	}
	owner, err := ReadManifest(ctx, c, app)
	for _, rebuild := range owner.Rebuilds() {
		if plan.RebuildApp(app, rebuild) == id {
			return fmt.Errorf("this is a finished rebuild, and its stores now belong to app %q: start that app, which will delete the rest", app)
		}
	}
	return err
}
