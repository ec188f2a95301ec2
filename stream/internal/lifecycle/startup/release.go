package startup

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/pause"
	"github.com/leatlog/leat/stream/internal/lifecycle/plantopic"
)

const (
	releasePoll     = 500 * time.Millisecond
	waitsForRelease = "processes of Leat 0.2 are running the app, and a rolling upgrade starts from 0.3: this process changes nothing until " +
		"they have all stopped"
)

// awaitOldProcesses waits while processes of Leat 0.2 have the app's tasks. They use today's group protocol, so only their
// checkpoints give them away. A process of a later release looks the same until its first commit, so this waits instead of refusing.
func (c *Checker) awaitOldProcesses(ctx context.Context) error {
	for isFirst := true; ; isFirst = false {
		isRunning, err := c.hasOldProcesses(ctx)
		if err != nil || !isRunning {
			return err
		}
		if isFirst {
			c.Log.Warn().Msg(waitsForRelease)
		}
		if !pause.For(ctx, releasePoll) {
			return fmt.Errorf("%s: %w", waitsForRelease, ctx.Err())
		}
	}
}

func (c *Checker) hasOldProcesses(ctx context.Context) (bool, error) {
	fetched, err := c.Client.CommittedSoFar(ctx, c.App, nil)
	if err != nil {
		return false, err
	}
	lacksTimeline := false
	for _, commit := range plantopic.SalvageOffsets(fetched) {
		if len(commit.Checkpoint.Timeline.Points) > 0 {
			return false, nil
		}
		lacksTimeline = lacksTimeline || commit.LacksTimeline()
	}
	if !lacksTimeline {
		return false, nil
	}
	group, err := plantopic.DescribeGroup(ctx, c.Client, c.App)
	if err != nil {
		return false, err
	}
	return slices.ContainsFunc(group.Members, func(m client.GroupMember) bool { return len(m.Partitions) > 0 }), nil
}
