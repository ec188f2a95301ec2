package savepoint

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/leatlog/leat/internal/engine/checkpoint"
	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/entity/entityinfo"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/lifecycle/deploy"
	"github.com/leatlog/leat/internal/lifecycle/offline"
	"github.com/leatlog/leat/internal/lifecycle/plantopic"
)

// RestoreReport describes what a restore did. See admin.RestoreReport for the fields.
type RestoreReport struct {
	Apps              []string
	Saved             time.Time
	Moved, Repeated   bool
	Written           []TopicReport
	Mirrored, Deleted []string
	Kept, Outputs     []string
	Warnings          []string
}

// restore is a Restore in progress.
type restore struct {
	Config
	*index
	report RestoreReport
	// cluster is the id of the cluster, and found has its topics.
	cluster string
	found   map[string]*client.Topic
	// apps lists the apps to restore. present holds each app's current metadata on the cluster.
	apps    []*app
	present map[string]*present
	kept    kept
	mark    plantopic.Mark
	// sinks is mark.Sinks, decoded.
	sinks map[client.Partition]checkpoint.Sink
	// replaced lists the internal topics to recreate, and filled lists the other topics to write. rewound lists the
	// dead-letter topics to rewind on the same cluster.
	replaced, filled, rewound []*topic
	// places maps each partition's stored offsets to their new values.
	places map[client.Partition]*places
	ids    map[string][16]byte
	cut    map[string]bool
	out    *offline.Writer
}

// present holds an app's metadata on the cluster before the restore.
type present struct {
	plantopic.History
	manifest *deploy.Manifest // never nil
	offsets  map[client.Partition]client.Offset
	// decoded holds the decoded offsets. Unreadable checkpoints are tolerated, because a restore is one way to replace
	// them.
	decoded plantopic.Offsets
}

// Restore restores a savepoint's apps to the cluster, or completes an interrupted restore.
func Restore(ctx context.Context, cfg Config) (RestoreReport, error) {
	r := &restore{Config: cfg, present: map[string]*present{}, places: map[client.Partition]*places{}, ids: map[string][16]byte{}, cut: map[string]bool{}}
	if err := r.prepare(ctx); err != nil {
		return r.report, fmt.Errorf("nothing was changed: %w", err)
	}
	if r.DryRun || r.report.Repeated {
		return r.report, nil
	}
	if err := offline.CheckDeletable(ctx, r.Client, r.report.Deleted); err != nil {
		return r.report, fmt.Errorf("nothing was changed: %w", err)
	}
	if err := r.run(ctx); err != nil {
		return r.report, fmt.Errorf("the restore is not complete, and the app won't start until it is: run it again: %w", err)
	}
	return r.report, nil
}

func (r *restore) warn(format string, arguments ...any) {
	r.report.Warnings = append(r.report.Warnings, fmt.Sprintf(format, arguments...))
}

// run takes the steps in order. After an interruption, all of them can run again.
func (r *restore) run(ctx context.Context) error {
	defer func() {
		if r.out != nil {
			r.out.Close()
		}
	}()
	type step struct {
		what string
		run  func(context.Context) error
	}
	steps := []step{{"marking the app", r.begin}, {"deleting the present state", func(ctx context.Context) error {
		return offline.DeleteTopics(ctx, r.Client, r.report.Deleted...)
	}}}
	for _, t := range slices.Concat(r.replaced, r.filled) {
		steps = append(steps, step{"writing topic " + t.Name, func(ctx context.Context) error { return r.writeTopic(ctx, t) }})
	}
	for _, t := range r.rewound {
		steps = append(steps, step{"rewinding the dead letters in topic " + t.Name, func(ctx context.Context) error { return r.rewindLetters(ctx, t) }})
	}
	steps = append(steps, step{"changing the settings of new topics", r.applySettings}, step{"committing the offsets", r.commit},
		step{"letting the app start", r.finish})
	for i, s := range steps {
		r.Log.Info().Int("step", i+1).Int("of", len(steps)).Msg("restore: " + s.what)
		err := ctx.Err()
		if err == nil {
			err = s.run(ctx)
		}
		if err != nil {
			return fmt.Errorf("%s: %w", s.what, err)
		}
	}
	return nil
}

// begin fences another restore, and keeps the apps from starting.
func (r *restore) begin(ctx context.Context) (err error) {
	cfg := offline.WriterConfig{Codec: r.Codec, TransactionalID: plan.TransactionalID(r.apps[0].ID, "restore")}
	if _, err := r.Client.TransactionVersion(ctx); errors.Is(err, client.ErrNoTransactions) {
		cfg.TransactionalID = ""
	} else if err != nil {
		return err
	}
	out, err := offline.NewWriter(ctx, r.Client, cfg)
	if err != nil {
		return err
	}
	r.out = out
	r.Client.ExpectTopics()
	for _, a := range r.apps {
		if r.present[a.ID].Copied {
			if err := offline.DeleteTopics(ctx, r.Client, plan.ManifestTopicName(a.ID)); err != nil {
				return err
			}
		}
		if _, err := offline.CreateTopic(ctx, r.Client, plantopic.Describe(a.ID, r.ReplicationFactor)); err != nil {
			return err
		}
		if err := plantopic.WriteMark(ctx, r.Client, a.ID, r.mark, r.Now()); err != nil {
			return err
		}
		if err := offline.CheckStopped(ctx, r.Client, a.ID); err != nil { // the app may have started before the mark was written
			return err
		}
	}
	return nil
}

// writeTopic creates a topic unless it exists, and writes the records that it lacks.
func (r *restore) writeTopic(ctx context.Context, t *topic) error {
	now := r.found[t.Name]
	if now == nil || t.Kind.isOwn() {
		var err error
		created := client.NewTopic{Name: t.Name, Partitions: int32(len(t.Parts)), Replication: r.ReplicationFactor, Config: t.firstSettings()}
		if now, err = offline.CreateTopic(ctx, r.Client, created); err != nil {
			return err
		}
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
	return r.out.Commit(ctx)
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
	for _, name := range r.mark.Created {
		t := r.topic(name)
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
		delete(settings, plantopic.ProtectedSetting) // only some clusters know it
		if err = r.Client.AlterConfigs(ctx, resource, settings, remove...); !errors.Is(err, client.ErrInvalidConfig) {
			if err != nil {
				return err
			}
			continue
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
		isOfEntity := slices.ContainsFunc(entities, func(e entityinfo.Entity) bool { return e.Protects(t.Name) })
		if isOfEntity || t.Kind == vault || t.Settings[plantopic.ProtectedSetting] == "true" {
			protected = append(protected, t.Name)
		}
	}
	plantopic.Protect(ctx, r.Client, r.Log, protected...)
}

func (r *restore) copies(to func(client.Partition, int64) int64) copies {
	return copies{cluster: r.cluster, ids: r.ids, cut: r.cut, to: to}
}

// commit replaces the offsets and the plans.
func (r *restore) commit(ctx context.Context) error {
	for _, saved := range r.apps {
		a, err := r.translate(saved, r.copies(func(p client.Partition, offset int64) int64 { return r.places[p].now[offset] }))
		if err != nil {
			return err
		}
		if err := r.commitOffsets(ctx, a); err != nil {
			return err
		}
		for _, key := range slices.Sorted(maps.Keys(a.Notes)) {
			if r.report.Moved || key == plantopic.BeginningsKey(a.ID) { // on the same cluster, the other notes are still in the plan topic
				if err := plantopic.Write(ctx, r.Client, a.ID, key, []byte(a.Notes[key]), r.Now()); err != nil {
					return err
				}
			}
		}
		var manifest []byte
		if m := r.kept.merge(a.plan(), r.present[a.ID].manifest); len(m.Operators) > 0 || len(m.RetiredStores) > 0 {
			m.Format = deploy.ManifestFormat
			m.Replace(r.present[a.ID].manifest)
			if manifest, err = m.Encode(); err != nil {
				return err
			}
		}
		if err := plantopic.Write(ctx, r.Client, a.ID, a.ID, manifest, r.Now()); err != nil {
			return err
		}
	}
	return nil
}

// commitOffsets replaces all offsets of an app that are not kept.
func (r *restore) commitOffsets(ctx context.Context, a *app) error {
	offsets := map[client.Partition]client.Offset{}
	rewound := r.mark.Rewound[a.ID]
	var pastSinks checkpoint.NameSet
	if len(a.plan().Operators) == 0 { // a manifest with operators already lists its past sinks
		present := r.present[a.ID]
		pastSinks = deploy.PastSinks(present.manifest, present.decoded.ByTopic())
	}
	amendsInputs := rewound > 0 || len(pastSinks) > 0
	for _, o := range a.Offsets {
		if t := r.topic(o.Topic); amendsInputs && t != nil && !t.Kind.isOwn() {
			saved := o.saved
			saved.Reset.Renewed = saved.Reset.Renewed.Union(pastSinks)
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
	committed, err := r.Client.CommittedOffsets(ctx, a.ID, nil)
	if err != nil {
		return err
	}
	topics, err := r.Client.Topics(ctx)
	if err != nil {
		return err
	}
	var stale []client.Partition
	for p := range committed {
		if _, replaced := offsets[p]; !replaced && !r.kept[p.Topic] && topics[p.Topic] != nil && int(p.Partition) < len(topics[p.Topic].Partitions) {
			stale = append(stale, p)
		}
	}
	if err := r.Client.DeleteOffsets(ctx, a.ID, stale); err != nil {
		return err
	}
	return r.Client.CommitOffsets(ctx, a.ID, offsets)
}

// finish marks the apps as restored. It marks the first app last, because that app's mark determines whether the
// restore is complete.
func (r *restore) finish(ctx context.Context) error {
	mark := plantopic.Mark{State: plantopic.Restored, Savepoint: r.ID, Dir: r.Dir, Sinks: r.mark.Sinks}
	rand.Read(mark.Restore[:])
	for _, a := range slices.Backward(r.apps) {
		if err := plantopic.WriteMark(ctx, r.Client, a.ID, mark, r.Now()); err != nil {
			return err
		}
	}
	return nil
}
