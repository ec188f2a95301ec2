package cli

import (
	"context"
	"errors"
	"slices"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/tool/command"
	"github.com/leatlog/leat/stream/internal/engine/checkpoint"
	"github.com/leatlog/leat/stream/internal/lifecycle/deploy"
	"github.com/leatlog/leat/stream/internal/lifecycle/plantopic"
)

// CheckResume returns an error if the group belongs to an app whose state no longer fits its last commits in a deleted topic.
func (Apps) CheckResume(ctx context.Context, s *command.Session, group string, commits map[client.Partition]client.Offset, in command.TopicCopy) error {
	decoded, err := plantopic.DecodeOffsets(group, commits)
	if err != nil {
		return err
	}
	hasRead := false
	for p, commit := range decoded {
		if sink, err := checkpoint.DecodeSink(commits[p].Metadata); err != nil || sink.Topic != "" {
			return errors.New("the topic is the app's queue for a sink, whose target won't recognize the copied records")
		}
		hasRead = hasRead || (commit.Offset > 0 && !commit.Foreign)
	}
	if !hasRead {
		return nil
	}
	manifest, err := plantopic.ReadManifest(ctx, s.Client, group)
	if err != nil {
		return err
	}
	if manifest == nil {
		return errors.New("the app has been reset since")
	}
	if slices.Contains(manifest.OwnTopics(), in.Name) {
		return errors.New("the topic is one of the app's internal topics, which a copy can't replace")
	}
	consumed, err := plantopic.ConsumedID(ctx, s.Client, group, in.Name)
	ranWithOther := slices.ContainsFunc(manifest.Topics, func(t deploy.ManifestTopic) bool {
		return t.Topic == in.Name && t.ID != "" && t.ID != plantopic.ManifestID(in.OriginalID)
	})
	hasReadOther := consumed != "" && consumed != plantopic.TopicID(in.OriginalID)
	if ranWithOther || hasReadOther {
		return errors.New("the app has since run with another topic of that name")
	}
	return err
}

// TranslateCheckpoints lets an app continue in the copy of an input, as it does after a move to another cluster.
func (Apps) TranslateCheckpoints(commits map[client.Partition]client.Offset, to command.TopicCopy) (err error) {
	decoded := plantopic.SalvageOffsets(commits)
	copied := checkpoint.Copy{TopicID: to.ID, Cut: to.Cut, Offset: to.Offset}
	for p, commit := range decoded {
		copied.Shift = max(copied.Shift, commit.Checkpoint.Input.Shift+commit.FirstUnread()-to.Offset(p.Partition, commit.Offset))
	}
	for p, commit := range decoded {
		o := commits[p]
		switch {
		case commit.Foreign:
		case commit.SetByOthers():
			o.Metadata = ""
		default:
			o.Metadata, err = translate(commit, p.Partition, copied).Encode()
		}
		if err != nil {
			return err
		}
		commits[p] = o
	}
	return nil
}

// translate returns a commit's checkpoint for a copy of its input. The cluster and the changelogs stay the same.
func translate(commit checkpoint.Commit, partition int32, to checkpoint.Copy) checkpoint.Checkpoint {
	next := commit.Checkpoint.Translate(partition, to)
	next.Changelogs = commit.Checkpoint.Changelogs
	next.Provenance.Cluster = commit.Checkpoint.Provenance.Cluster
	lacksOldest := to.Offset(partition, commit.Offset) == to.Offset(partition, commit.Offset+1)
	if lacksOldest && next.Input.Unsorted != nil {
		next.Input.Unsorted.OldestTime = plan.NoTime
	}
	return next
}
