package savepoint

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/kafka/metadata"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/entityinfo"
	"github.com/leatlog/leat/stream/internal/engine/checkpoint"
	"github.com/leatlog/leat/stream/internal/entity/vaulttopic"
	"github.com/leatlog/leat/stream/internal/lifecycle/offline"
	"github.com/leatlog/leat/stream/internal/lifecycle/plantopic"
	"github.com/leatlog/leat/stream/internal/lifecycle/transition"
	"github.com/leatlog/leat/stream/internal/manifest"
	"github.com/leatlog/leat/stream/report"
)

// restore is a Restore in progress.
type restore struct {
	Config
	*index
	report report.Restore
	// cluster is the id of the cluster, and found has its topics.
	cluster string
	found   map[string]*client.Topic
	// apps lists the apps to restore. present holds each app's current metadata on the cluster.
	apps    []*app
	present map[string]*present
	scopes  scopes
	kept    kept
	// origin, work and progress are what the restore commits.
	origin   *transition.Origin
	work     plantopic.Work
	progress progress
	// replaced lists the internal topics to recreate, and filled lists the other topics to write. rewound lists the
	// existing dead-letter topics to rewind.
	replaced, filled, rewound []*topic
	// incomplete lists the inputs that lack records which the apps have to read again. expired lists those in which retention is
	// the cause.
	incomplete, expired []string
	// places maps each partition's stored offsets to their new values.
	places map[client.Partition]*places
	ids    map[string][16]byte
	out    *offline.Writer
}

// present holds an app's metadata on the cluster before the restore.
type present struct {
	*offline.Basis
	manifest *manifest.Manifest // never nil
	lasting  *manifest.Manifest // what a reset keeps of the manifest, or nil
	encoded  []byte             // the manifest that the restore commits
	// decoded holds the decoded offsets. Unreadable checkpoints are tolerated, because a restore is one way to replace
	// them.
	decoded plantopic.Offsets
	// hasAdvanced is set if the app may have processed records since the save.
	hasAdvanced bool
	// obsolete lists the topics that the restore deletes or replaces.
	obsolete []string
}

// isGivenUp reports whether an earlier command has already given up the app's state on this cluster.
func (p *present) isGivenUp() bool {
	return p.Unfinished.HoldsApp() && p.Unfinished.Kind != transition.Rescale
}

func (r *restore) warn(format string, arguments ...any) {
	r.report.Warnings = append(r.report.Warnings, fmt.Sprintf(format, arguments...))
}

// copyAll replaces the apps' topics and offsets. After an interruption, all of its steps can run again. others holds the
// operations of the further apps.
func (r *restore) copyAll(ctx context.Context, op *offline.Operation, others []*offline.Operation) error {
	r.out = op.Out
	r.Client.ExpectTopics()
	for _, a := range r.apps {
		if r.present[a.ID].Copied {
			if err := r.out.ReplaceNotes(ctx, a.ID, nil); err != nil {
				return err
			}
		}
	}
	for i, each := range append([]*offline.Operation{op}, others...) {
		if err := each.DeleteObsolete(r.scopes.enter(ctx, r.apps[i].ID)); err != nil {
			return err
		}
	}
	type step struct {
		what string
		run  func(context.Context) error
	}
	var steps []step
	for _, t := range slices.Concat(r.replaced, r.filled) {
		steps = append(steps, step{"writing topic " + t.Name, func(ctx context.Context) error { return r.writeTopic(ctx, t) }})
	}
	for _, t := range r.rewound {
		for _, a := range r.apps {
			if a.hasLetters(t.Name) {
				steps = append(steps, step{"rewinding the dead letters in topic " + t.Name, func(ctx context.Context) error { return r.rewindLetters(ctx, a, t) }})
			}
		}
	}
	steps = append(steps, step{"changing the settings of new topics", r.applySettings}, step{"committing the offsets", r.commitPositions})
	for _, s := range steps {
		for _, other := range others {
			if err := other.Confirm(ctx); err != nil {
				return err
			}
		}
		err := op.Step(ctx, s.what)
		if err == nil {
			err = s.run(ctx)
		}
		if err == nil {
			err = r.out.Commit(ctx)
		}
		if err != nil {
			return fmt.Errorf("%s: %w", s.what, err)
		}
	}
	return nil
}

// writeTopic creates a topic unless it exists, and writes the records that it lacks.
func (r *restore) writeTopic(ctx context.Context, t *topic) (err error) {
	now := r.found[t.Name]
	if now == nil && t.Kind == vault {
		now, err = vaulttopic.ScheduleOf(t.Settings[vaulttopic.MaxLag]).Create(ctx, r.Client, t.Name, r.ReplicationFactor)
	} else if now == nil || t.Kind.isOwn() {
		created := client.NewTopic{Name: t.Name, Partitions: int32(len(t.Parts)), Replication: r.ReplicationFactor, Config: t.firstSettings()}
		now, err = offline.CreateTopic(ctx, r.Client, created)
	}
	if err != nil {
		return err
	}
	r.ids[t.Name] = now.ID
	if t.Kind == vault {
		return r.fillVault(ctx, t)
	}
	for i := range t.Parts {
		if err := r.fill(ctx, t, i); err != nil {
			return err
		}
	}
	return nil
}

// firstSettings returns the settings for creating a topic. They make it accept every record unchanged. A topic that
// the app doesn't own starts out uncompacted, so that a retried restore will find all the records from the first
// attempt.
func (t *topic) firstSettings() map[string]string {
	settings := plantopic.Config("delete")
	for name, first := range settings {
		saved, known := t.Settings[name]
		larger := func() bool {
			a, _ := strconv.Atoi(saved)
			b, _ := strconv.Atoi(first)
			return a > b
		}
		keepsSaved := known && (t.Kind.isOwn() || (name == "max.message.bytes" && larger()))
		if keepsSaved {
			settings[name] = saved
		}
	}
	return settings
}

// applySettings applies the saved settings to the topics that the restore created.
func (r *restore) applySettings(ctx context.Context) error {
	for _, t := range r.filled {
		name := t.Name
		if !slices.Contains(r.progress.Created, name) {
			continue
		}
		resource := client.TopicResource(name)
		supported, err := r.Client.TopicConfigs(ctx, name)
		if err != nil {
			return err
		}
		var remove []string
		for setting, e := range supported[name] {
			if _, saved := t.Settings[setting]; !saved && !e.Default && t.firstSettings()[setting] != "" {
				remove = append(remove, setting)
			}
		}
		settings := maps.Clone(t.Settings)
		delete(settings, metadata.ProtectedKey) // only some clusters know it
		if err = r.Client.AlterConfigs(ctx, resource, settings, remove...); !errors.Is(err, client.ErrInvalidConfig) {
			if err != nil {
				return err
			}
			continue
		}
		if len(remove) > 0 {
			if err := r.Client.AlterConfigs(ctx, resource, nil, remove...); err != nil {
				return err
			}
		}
		for _, setting := range slices.Sorted(maps.Keys(settings)) {
			if err := r.Client.AlterConfigs(ctx, resource, map[string]string{setting: settings[setting]}); errors.Is(err, client.ErrInvalidConfig) {
				r.warn("the cluster does not accept %s=%s, which topic %s had", setting, settings[setting], name)
			} else if err != nil {
				return err
			}
		}
	}
	r.protect(ctx)
	return nil
}

// protect protects the restored vaults and entities, and the inputs and outputs that were protected at the save.
func (r *restore) protect(ctx context.Context) {
	var entities []entityinfo.Entity
	for _, a := range r.apps {
		entities = append(entities, a.plan().Entities...)
	}
	var protected []string
	for _, t := range r.filled {
		if entityinfo.IsProtected(entities, t.Name) || t.Kind == vault || t.Settings[metadata.ProtectedKey] == "true" {
			protected = append(protected, t.Name)
		}
	}
	plantopic.Protect(ctx, r.Client, r.Log, protected...)
}

// commitPositions replaces the apps' offsets and notes, and sets r.progress.Manifests.
func (r *restore) commitPositions(ctx context.Context) error {
	r.progress.Manifests = map[string][]byte{}
	restored := translation{restore: r, ids: r.ids, to: func(p client.Partition, offset int64) int64 { return r.places[p].now[offset] }}
	for _, saved := range r.apps {
		a, err := restored.translate(saved)
		if err != nil {
			return err
		}
		if err := r.commitOffsets(ctx, a); err != nil {
			return err
		}
		for _, key := range slices.Sorted(maps.Keys(a.Notes)) {
			if r.report.Moved || key == plantopic.BeginningsKey(a.ID) { // on the same cluster, the other notes are still in the plan topic
				if err := r.out.WriteNote(ctx, a.ID, key, []byte(a.Notes[key])); err != nil {
					return err
				}
			}
		}
		var encoded []byte
		if m := r.finalManifest(a); m != nil {
			if encoded, err = m.Encode(); err != nil {
				return err
			}
		}
		r.progress.Manifests[a.ID] = encoded
	}
	return nil
}

// finalManifest returns a translated app's manifest after the restore, or nil.
func (r *restore) finalManifest(a *app) *manifest.Manifest {
	now := r.present[a.ID]
	m := r.kept.merge(a.plan(), now.manifest)
	if wasReset := len(m.Operators) == 0 && len(m.RetiredStores) == 0; wasReset {
		return cmp.Or(now.lasting, a.Lasting)
	}
	m.Format = manifest.Format
	m.Replace(cmp.Or(now.Manifest, now.lasting, now.manifest))
	return m
}

// keepTimeline adds to a saved offset what the app has learned since the save, so that tasks leave out the windows whose records
// they can't read again. now is the partition's present commit.
func (r *restore) keepTimeline(o *offset, now checkpoint.Commit) error {
	saved := o.saved
	saved.Timeline = now.Timeline()
	if !now.Checkpoint.IsFor(saved.TopicID) || saved.Timeline.End().Offset <= o.Offset {
		return nil
	}
	saved.Timeline.ResumeAt(o.Offset)
	saved.Timeline.Gap = o.saved.Timeline.Gap
	saved.Timeline.NeededUntil = o.saved.Timeline.NeededUntil
	if slices.Contains(r.incomplete, o.Topic) { // the user has accepted the loss, whose extent the task will find
		saved.Timeline.Gap = saved.Timeline.Gap.With(checkpoint.Gap{Kind: checkpoint.AtStart, Until: plan.NoTime})
	}
	return o.setCheckpoint(saved)
}

// commitOffsets replaces all offsets of an app that are not kept.
func (r *restore) commitOffsets(ctx context.Context, a *app) error {
	offsets := map[client.Partition]client.Offset{}
	rewound := r.progress.Rewound[a.ID]
	for _, o := range a.Offsets {
		if err := r.keepTimeline(&o, r.present[a.ID].decoded[o.partition()]); err != nil {
			return err
		}
		if t := r.topic(o.Topic); rewound > 0 && t != nil && !t.Kind.isOwn() {
			saved := o.saved
			saved.Task.Rewound = max(saved.Task.Rewound, rewound)
			saved.Task.SavedAt = 0
			if saved.Task.Rewound == checkpoint.RewoundUnknown {
				saved.Task.SavedAt = r.Time.UnixMilli()
			}
			if err := o.setCheckpoint(saved); err != nil {
				return err
			}
		}
		if !r.kept[o.Topic] {
			offsets[o.partition()] = client.Offset{Offset: o.Offset, LeaderEpoch: -1, Metadata: o.Metadata}
		}
	}
	return r.out.ReplaceOffsets(ctx, a.ID, offsets, r.kept)
}
