// Package reset deletes a stopped app's state and rewinds its inputs. It implements admin.Reset, which documents the
// rules.
package reset

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/rs/zerolog"

	"github.com/leatlog/leat/internal/engine/checkpoint"
	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/lifecycle/deploy"
	"github.com/leatlog/leat/internal/lifecycle/offline"
	"github.com/leatlog/leat/internal/lifecycle/plantopic"
)

// ErrNoApp means that the cluster holds no data for the app.
var ErrNoApp = errors.New("the cluster has no data of the app")

// Config configures [Run].
type Config struct {
	App    string
	Client *client.Client
	Log    zerolog.Logger
	// These fields are copied from admin.ResetOptions and stream.Config.
	Time              time.Time
	Offset            int64
	DryRun            bool
	AcceptLostRecords bool
}

// Run resets a stopped app. If it fails or is interrupted, call it again.
func Run(ctx context.Context, cfg Config) (*Report, error) {
	r := &reset{cfg: cfg, report: Report{App: cfg.App, Deleted: []string{}}}
	err := r.prepare(ctx)
	if err == nil && !cfg.DryRun {
		err = r.run(ctx)
	}
	if err != nil {
		return nil, err
	}
	return &r.report, nil
}

// reset is a [Run] in progress.
type reset struct {
	cfg      Config
	manifest *deploy.Manifest // the deployed plan, or nil if the app hasn't run since the last reset
	offsets  plantopic.Offsets
	obsolete []client.Partition // partitions that have committed offsets and are about to be deleted
	report   Report
	// planTopic is nil if the app has none. lastingFormats is the part of its contents that survives the reset, or nil.
	planTopic      *client.Topic
	lastingFormats *deploy.Manifest
}

// prepare plans the reset and fills in the report, without changing anything.
func (r *reset) prepare(ctx context.Context) (err error) {
	if err := offline.CheckStopped(ctx, r.cfg.Client, r.cfg.App); err != nil {
		return err
	}
	r.manifest, err = plantopic.ReadManifest(ctx, r.cfg.Client, r.cfg.App)
	if err != nil {
		return err
	}
	r.lastingFormats, err = plantopic.ReadLastingFormats(ctx, r.cfg.Client, r.cfg.App)
	if err != nil {
		return err
	}
	if err := plantopic.CheckNotAdopted(ctx, r.cfg.Client, r.cfg.App); err != nil {
		return err
	}
	fetched, err := r.cfg.Client.CommittedOffsets(ctx, r.cfg.App, nil)
	if err != nil {
		return err
	}
	committed := plantopic.SalvageOffsets(fetched)
	if r.manifest == nil && !committed.HasCheckpoint() {
		return ErrNoApp
	}
	own := map[string]bool{plan.ManifestTopicName(r.cfg.App): true, plan.ProgressTopic(r.cfg.App): true}
	inputs := make(map[string]bool)
	if r.manifest != nil {
		for _, name := range r.manifest.OwnTopics() {
			own[name] = true
		}
		for _, t := range r.manifest.Topics {
			inputs[t.Topic] = inputs[t.Topic] || t.Role == "source"
			if t.Feed != "" {
				r.report.Sources = append(r.report.Sources, t.Feed)
			}
		}
	}
	for p := range committed {
		inputs[p.Topic] = true
	}
	for _, name := range slices.Concat(slices.Collect(maps.Keys(own)), slices.Collect(maps.Keys(inputs))) {
		own[plan.RedriveTopic(r.cfg.App, name)] = true // queued redrives are obsolete, because the original input will be reread
	}
	topics, err := r.cfg.Client.Topics(ctx)
	if err != nil {
		return err
	}
	r.planTopic = topics[plan.ManifestTopicName(r.cfg.App)]
	for p := range committed {
		if t := topics[p.Topic]; own[p.Topic] && t != nil && int(p.Partition) < len(t.Partitions) {
			r.obsolete = append(r.obsolete, p)
		}
	}
	var partitions []client.Partition
	for _, name := range slices.Sorted(maps.Keys(topics)) {
		if own[name] {
			r.report.Deleted = append(r.report.Deleted, name)
			continue
		}
		if !inputs[name] {
			continue
		}
		for i := range topics[name].Partitions {
			partitions = append(partitions, client.Partition{Topic: name, Partition: int32(i)})
		}
	}
	if err := r.checkEntitiesFit(topics); err != nil {
		return err
	}
	if err := r.chooseOffsets(ctx, partitions, topics, committed); err != nil {
		return err
	}
	if err := r.findInexact(ctx, topics, committed); err != nil {
		return err
	}
	return r.checkRisks(ctx, fetched, committed)
}

// chooseOffsets picks the starting offset for each input partition, and adds the consequences to the report.
func (r *reset) chooseOffsets(ctx context.Context, partitions []client.Partition, topics map[string]*client.Topic, committed plantopic.Offsets) error {
	state, err := r.findState(ctx, committed)
	if err != nil {
		return err
	}
	targets, err := r.targets(ctx, partitions, state)
	if err != nil {
		return err
	}
	r.offsets = make(plantopic.Offsets, len(partitions))
	pastSinks := deploy.PastSinks(r.manifest, committed.ByTopic())
	var rolledUpUntil int64 // the event time up to which the app's rollups have written results
	if r.manifest != nil {
		rolledUpUntil = r.manifest.Rewound(committed.ByTopic())
		r.manifest.ResetFrom = rolledUpUntil
	}
	for _, p := range partitions {
		topic := topics[p.Topic]
		input := Input{Topic: p.Topic, Partition: p.Partition, From: -1}
		previous, isCommitted := committed[p]
		if isCommitted {
			input.From = previous.Offset
		}
		var next checkpoint.Commit
		if isCommitted && r.keepsOffset(previous, topic) {
			next = keptCommit(previous, topic)
			if previous.Offset > 0 {
				input.Emptied = r.emptiedStores(p.Topic)
			}
		} else {
			input.Feeds = state[p.Topic]
			input.Resized = previous.Checkpoint.Input.Split.From > 0
			input.Cut = previous.Checkpoint.Provenance.Cut
			next = rewoundCommit(previous, topic, targets[p], len(input.Feeds) > 0)
			next.Checkpoint.Task.Rewound = max(rolledUpUntil, previous.Checkpoint.Task.Rewound)
		}
		next.Checkpoint.Reset.Renewed = pastSinks
		input.To = next.Offset
		r.offsets[p] = next
		r.report.Inputs = append(r.report.Inputs, input)
	}
	// The offsets in a recovered events topic were deleted along with its predecessor.
	mayRereadEvents := slices.ContainsFunc(r.report.Inputs, func(in Input) bool { return in.From < 0 && r.hasEvents(in.Topic) })
	switch {
	case !r.report.ReadsAgain() && !mayRereadEvents:
	case r.manifest == nil:
		r.report.Outputs = []string{"all of its outputs"}
	default:
		r.report.Outputs = r.manifest.Outputs()
	}
	return r.findResized(ctx, topics)
}

// keptCommit returns the commit for a partition whose offset stays where it is. The checkpoint stays too, unless it is
// unreadable or another program has set the offset.
func keptCommit(previous checkpoint.Commit, topic *client.Topic) checkpoint.Commit {
	kept := previous
	if previous.Unreadable != nil || previous.SetByOthers() {
		kept.Checkpoint = checkpoint.Initial()
		kept.Checkpoint.TopicID = topic.ID
	}
	kept.Checkpoint.Reset.Continues = true
	return kept
}

// rewoundCommit returns the commit for a partition that the app will read from offset. Its checkpoint starts over, but
// remembers whether the partition has lost older records, so that the app can skip incomplete windows.
func rewoundCommit(previous checkpoint.Commit, topic *client.Topic, offset int64, fedState bool) checkpoint.Commit {
	fresh := checkpoint.Initial()
	fresh.TopicID = topic.ID
	fresh.Provenance.Cut = previous.Checkpoint.Provenance.Cut
	fresh.Reset.FedState = fedState
	if fedState {
		fresh.Provenance.LostUntil = lostUntil(previous, topic, offset)
	}
	return checkpoint.Commit{Offset: offset, LeaderEpoch: -1, Checkpoint: fresh}
}

// findState maps each input to the stateful operators that it feeds. Records that wait in a queue or an internal topic
// count as state, because the reset deletes them too. findState also adds sink topics with unwritten records to the
// report.
//
// A reset deletes the data from which this mapping is derived. So that an interrupted reset can be retried,
// setResetting saves the mapping with the manifest, and the new offsets record which inputs fed state.
func (r *reset) findState(ctx context.Context, committed plantopic.Offsets) (map[string][]string, error) {
	if r.manifest == nil {
		state := map[string][]string{}
		for p, o := range committed {
			if o.Checkpoint.Reset.FedState {
				state[p.Topic] = []string{"the operators that the last reset has emptied"}
			}
		}
		return state, nil
	}
	if r.manifest.Resetting {
		return r.manifest.ResetFeeds, nil
	}
	places := r.manifest.Places()
	sinks := map[string]bool{}
	for _, t := range slices.Concat(r.manifest.Repartitions, r.manifest.RetiredRepartitions) {
		sinks[t.Topic] = t.Role == "sink"
	}
	for _, t := range r.manifest.RetiredRepartitions {
		if t.Role == "sink" { // Places omits removed sinks, but their topics may still hold records
			places = append(places, deploy.Place{Topic: t.Topic})
		}
	}
	waiting, err := r.waiting(ctx, places, committed)
	if err != nil {
		return nil, err
	}
	for _, p := range waiting {
		if sinks[p.Topic] {
			r.report.Unwritten = append(r.report.Unwritten, p.Topic)
		}
	}
	r.manifest.ResetFeeds = r.manifest.StateByInput(waiting)
	return r.manifest.ResetFeeds, nil
}

// waiting returns the topics and stores that may hold unprocessed records. Only the checkpoints show whether a store
// holds such records, so if any checkpoint is unreadable, waiting assumes that every store does.
func (r *reset) waiting(ctx context.Context, places []deploy.Place, committed plantopic.Offsets) ([]deploy.Place, error) {
	query := plantopic.Query{Ends: deploy.TopicsOf(places), SkipUnreadable: true}
	snapshot, err := plantopic.ReadSnapshot(ctx, r.cfg.Client, r.cfg.App, query, time.Now)
	if err != nil {
		return nil, err
	}
	waiting := plantopic.InspectPlaces(ctx, r.cfg.Client, snapshot, places).Waiting(places)
	anyUnreadable := committed.Refusal(r.cfg.App) != nil
	if anyUnreadable {
		for _, place := range places {
			if place.Store != nil && !slices.Contains(waiting, place) {
				waiting = append(waiting, place)
			}
		}
	}
	return waiting, ctx.Err()
}

// commit commits the new offsets.
func (r *reset) commit(ctx context.Context) (err error) {
	encoded := make(map[client.Partition]client.Offset, len(r.offsets))
	for p, o := range r.offsets {
		encoded[p], err = plantopic.EncodeOffset(o)
		if err != nil {
			return err
		}
	}
	return r.cfg.Client.CommitOffsets(ctx, r.cfg.App, encoded)
}

// targets returns the app's new starting offsets. state maps each input to the stateful operators that it feeds.
func (r *reset) targets(ctx context.Context, partitions []client.Partition, state map[string][]string) (map[client.Partition]int64, error) {
	if len(partitions) == 0 {
		return nil, nil
	}
	starts, err := r.cfg.Client.ListOffsets(ctx, partitions, client.EarliestOffset, false)
	if err != nil {
		return nil, err
	}
	ends, err := r.cfg.Client.ListOffsets(ctx, partitions, client.LatestOffset, false)
	if err != nil {
		return nil, err
	}
	at := make(map[client.Partition]int64, len(partitions))
	if !r.cfg.Time.IsZero() {
		if at, err = r.cfg.Client.ListOffsets(ctx, partitions, r.cfg.Time.UnixMilli(), false); err != nil {
			return nil, err
		}
	}
	for _, p := range partitions {
		to := r.cfg.Offset
		if !r.cfg.Time.IsZero() {
			to = at[p]
			if to < 0 { // all records are older than cfg.Time
				to = ends[p]
			}
		}
		if len(state[p.Topic]) > 0 {
			to = 0
		}
		at[p] = min(max(to, starts[p]), ends[p])
	}
	return at, nil
}

// run executes the steps in order.
func (r *reset) run(ctx context.Context) error {
	if err := offline.CheckDeletable(ctx, r.cfg.Client, r.report.Deleted); err != nil {
		return fmt.Errorf("nothing was changed: %w", err)
	}
	for i, step := range r.steps() {
		err := ctx.Err()
		if err == nil {
			err = step(ctx)
		}
		if err != nil && i > 0 {
			err = fmt.Errorf("the reset is not complete, and the app won't start until it is: run it again: %w", err)
		}
		if err != nil {
			return err
		}
		r.cfg.Log.Debug().Str("app", r.cfg.App).Int("step", i+1).Msg("finished a step of the reset")
	}
	return nil
}

// steps returns the steps of a reset. Offsets and state can't be changed atomically, so the first step sets a flag in
// the plan that keeps the app from starting, and the last step deletes the plan. Every step is safe to repeat after
// an interruption.
func (r *reset) steps() []func(context.Context) error {
	if r.manifest == nil {
		// The last reset has already deleted the stores, so the flag isn't needed. deleteState only removes leftovers,
		// such as queued redrives.
		return []func(context.Context) error{r.commit, r.deleteState, r.deletePlan}
	}
	return []func(context.Context) error{
		func(ctx context.Context) error {
			isRetry := r.manifest.Resetting
			if err := r.setResetting(ctx, true); err != nil {
				return err
			}
			err := offline.CheckStopped(ctx, r.cfg.Client, r.cfg.App)
			if err != nil && !isRetry { // the app started before the flag was set, and its state is still intact
				err = errors.Join(err, r.setResetting(ctx, false))
			}
			return err
		},
		r.deleteOffsets,
		r.deleteState,
		r.commit,
		r.deletePlan,
	}
}

// deleteState deletes the app's internal topics, except for the plan topic.
func (r *reset) deleteState(ctx context.Context) error {
	isPlan := func(name string) bool { return name == plan.ManifestTopicName(r.cfg.App) }
	return offline.DeleteTopics(ctx, r.cfg.Client, slices.DeleteFunc(slices.Clone(r.report.Deleted), isPlan)...)
}

// deletePlan deletes the plan topic, and saves r.lastingFormats in a new one. If this step is interrupted after the
// deletion, the reset is still complete, but the next start can't check those formats.
func (r *reset) deletePlan(ctx context.Context) error {
	if r.planTopic == nil {
		return nil
	}
	if err := offline.DeleteTopics(ctx, r.cfg.Client, r.planTopic.Name); err != nil || r.lastingFormats == nil {
		return err
	}
	replicas := int16(len(r.planTopic.Partitions[0].Replicas))
	if _, err := offline.CreateTopic(ctx, r.cfg.Client, plantopic.Describe(r.cfg.App, replicas)); err != nil {
		return err
	}
	return plantopic.WriteLastingFormats(ctx, r.cfg.Client, r.lastingFormats, time.Now())
}

// deleteOffsets deletes the app's consumer group and all its offsets. But some checkpoints say that an input must keep
// its position, or that it has lost records. A retry after an interruption would need those checkpoints, so if there
// are any, deleteOffsets deletes only the offsets of the internal topics.
func (r *reset) deleteOffsets(ctx context.Context) error {
	if r.needsCheckpoints() {
		return r.cfg.Client.DeleteOffsets(ctx, r.cfg.App, r.obsolete)
	}
	err := r.cfg.Client.DeleteGroups(ctx, r.cfg.App)
	if errors.Is(err, client.ErrUnknownGroup) {
		return nil
	}
	return err
}

// setResetting records in the plan whether a reset is in progress.
func (r *reset) setResetting(ctx context.Context, resetting bool) error {
	r.manifest.Resetting = resetting
	if !resetting {
		r.manifest.ResetFeeds = nil
		r.manifest.ResetFrom = 0
	}
	r.manifest.Format = deploy.ManifestFormat
	encoded, err := r.manifest.Encode()
	if err != nil {
		return err
	}
	return plantopic.Write(ctx, r.cfg.Client, r.cfg.App, r.cfg.App, encoded, time.Now())
}
