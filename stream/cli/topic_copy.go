package cli

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/entityinfo"
	"github.com/leatlog/leat/internal/tool/command"
	"github.com/leatlog/leat/stream/internal/engine/checkpoint"
	"github.com/leatlog/leat/stream/internal/lifecycle/deploy"
	"github.com/leatlog/leat/stream/internal/lifecycle/plantopic"
	"github.com/leatlog/leat/stream/internal/lifecycle/upgrade/legacy"
	"github.com/leatlog/leat/stream/internal/manifest"
)

// CheckUndelete refuses a copy of a topic that an app or an entity keeps for itself. The app's offsets and other topics don't
// go back with it, so the app would lose records or count them twice. A permanent store has nothing better than the copy.
func (Apps) CheckUndelete(ctx context.Context, s *command.Session, topic string) error {
	refusal := func(owner, remedy string) error {
		return fmt.Errorf("topic %s is internal to %s, whose results would be wrong with a copy: %s. "+
			"To look at its records, copy to another name", topic, owner, remedy)
	}
	apps, err := findApps(ctx, s)
	if err != nil {
		return err
	}
	entity, part := entityinfo.Split(topic)
	isEntityPart := part == entityinfo.Events || part == entityinfo.Catalog || slices.Contains(entityinfo.Memory, part)
	entityRefusal := refusal("the entity "+entity, "follow docs/operations/lost-topics.md")
	if isEntityPart && hasCatalog(ctx, s, entity) {
		return entityRefusal
	}
	for _, app := range apps {
		m, _ := plantopic.ReadManifest(ctx, s.Client, app) // a reset deletes it, and the user may not be allowed to read it
		if remedy := remedyForOwnTopic(app, m, topic); remedy != "" {
			return refusal("app "+app, remedy)
		}
		switch {
		case m == nil:
		case isEntityPart && part.IsOfAny(m.Entities, topic) && mayKeep(ctx, s, app, topic):
			return entityRefusal
		case slices.ContainsFunc(m.Stores, func(s manifest.Store) bool { return s.Changelog == topic }):
			s.Warn("topic %s holds a permanent store of app %s, which will lack any changes that are newer than the copy", topic, app)
		}
	}
	return nil
}

// remedyForOwnTopic says how an app recovers from a topic's deletion, or returns "" if the topic isn't the app's own. Without a
// manifest, the topic's name decides.
func remedyForOwnTopic(app string, m *manifest.Manifest, topic string) string {
	isOwn := plan.IsCreatedName(app, topic)
	isDispensable := isOwn && (strings.HasSuffix(topic, plan.RedriveSuffix) || topic == plan.ManifestTopicName(app) || topic == plan.ProgressTopic(app))
	feed, isFeed := plan.FeedName(app, strings.TrimSuffix(topic, plan.PositionSuffix))
	if m != nil {
		isOwn = isOwn && slices.Contains(m.InternalTopics(), topic)
		isFeed = isFeed && slices.ContainsFunc(m.Topics, func(t manifest.Topic) bool { return t.Feed == feed })
	}
	switch {
	case isFeed:
		return deploy.Reread(feed).String()
	case isDispensable:
		return "start the app, which will continue without it or say what else it needs"
	case isOwn:
		return fmt.Sprintf("recompute it with `leat app reset %s`", app)
	}
	return ""
}

// CheckResume returns an error if the group belongs to an app whose state no longer fits its last commits in a deleted topic.
func (Apps) CheckResume(ctx context.Context, s *command.Session, group string, commits map[client.Partition]client.Offset, in command.TopicCopy) error {
	decoded, err := plantopic.DecodeOffsets(group, commits)
	if err != nil {
		return err
	}
	hasRead := false
	var backfilled int64
	for p, commit := range decoded {
		if sink, err := legacy.DecodeSink(commits[p].Metadata); err != nil || sink.Topic != "" {
			return errors.New("the topic is the app's queue for a sink, whose target won't recognize the copied records")
		}
		hasRead = hasRead || (commit.Offset > 0 && !commit.Foreign)
		backfilled = max(backfilled, commit.Checkpoint.Work.Deployed.Backfilled)
	}
	if !hasRead {
		return nil
	}
	m, err := plantopic.ReadManifest(ctx, s.Client, group)
	if err != nil {
		return err
	}
	if m == nil {
		return errors.New("the app has been reset since")
	}
	// A successor does no harm, unless the app has read from it, or a deploy has missed the deleted checkpoints.
	if plantopic.RanWithOther(m, in.Name, in.OriginalID) && backfilled < m.Generation {
		return errors.New("the app has since been deployed with another topic of that name")
	}
	// Only newer marks count. If the deleted topic was itself a copy, an older one may name its predecessor.
	mark, err := plantopic.LastNote(ctx, s.Client, group, plantopic.ConsumedKey(group, in.Name))
	if !mark.Time.IsZero() && mark.Offset >= in.EndOf(mark.Topic) && mark.Value != plantopic.TopicID(in.OriginalID) {
		return errors.New("the app has since been reset, or has read another topic of that name")
	}
	return err
}

// TranslateCheckpoints lets an app continue in the copy of an input, as it does after a move to another cluster.
func (Apps) TranslateCheckpoints(commits map[client.Partition]client.Offset, to command.TopicCopy) (err error) {
	decoded := plantopic.SalvageOffsets(commits)
	copied := checkpoint.Copy{TopicID: to.ID, Cut: to.Cut, Offset: to.Offset}
	for p, commit := range decoded { // the first record that a task reads in the copy must sort after all that it has read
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

// TranslateRedrives updates the note that says how far an app's dead letters in a deleted topic have been redriven.
func (Apps) TranslateRedrives(ctx context.Context, s *command.Session, app string, to command.TopicCopy) error {
	notes, err := plantopic.ReadRedriven(ctx, s.Client, app)
	if err != nil && !errors.Is(err, client.ErrUnknownTopic) {
		return err
	}
	offsets, err := plantopic.DecodeRedriven(notes[to.Name], to.Name, to.OriginalID, int(to.Partitions))
	if err != nil || slices.Max(offsets) == 0 {
		return err
	}
	for partition, offset := range offsets {
		offsets[partition] = to.Offset(int32(partition), offset)
	}
	note, err := json.Marshal(plantopic.Beginning{ID: plantopic.TopicID(to.ID), Offsets: offsets})
	if err != nil {
		return err
	}
	return plantopic.Write(ctx, s.Client, app, plantopic.RedrivenKey(app, to.Name), note, time.Now())
}

// WithholdCheckpoints replaces an app's checkpoints with [checkpoint.Withheld].
func (Apps) WithholdCheckpoints(commits map[client.Partition]client.Offset) map[client.Partition]client.Offset {
	withheld := maps.Clone(commits)
	for p, o := range withheld {
		if checkpoint.IsCheckpoint(o.Metadata) {
			o.Metadata = checkpoint.Withheld
			withheld[p] = o
		}
	}
	return withheld
}

// translate returns a commit's checkpoint for a copy of its input. The cluster and the changelogs stay the same.
func translate(commit checkpoint.Commit, partition int32, to checkpoint.Copy) checkpoint.Checkpoint {
	next := commit.Checkpoint.Translate(partition, to)
	next.Changelogs = commit.Checkpoint.Changelogs
	next.Provenance.Cluster = commit.Checkpoint.Provenance.Cluster
	// OldestTime describes the record at the committed offset. If the copy lacks that record, another one takes its place.
	lacksOldest := to.Offset(partition, commit.Offset) == to.Offset(partition, commit.Offset+1)
	if lacksOldest && next.Input.Unsorted != nil {
		next.Input.Unsorted.OldestTime = plan.NoTime
	}
	return next
}
