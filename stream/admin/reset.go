package admin

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/leatlog/leat/internal/engine/checkpoint"
	"github.com/leatlog/leat/internal/engine/deploy"
	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/engine/plantopic"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/internal/member"
	"github.com/leatlog/leat/stream/internal/offline"
)

// ResetOptions choose where an app begins after a [Reset]. By default, it begins at the start of its inputs.
//
// Time and Offset apply only to inputs that feed no state. The others are read from their start, because the reset deletes what
// was computed from them: a table of customers would otherwise lack everyone who has not changed since Time.
type ResetOptions struct {
	// Time begins each partition at its first record with this or a later timestamp, or at its end.
	Time time.Time
	// Offset begins each partition at this offset, or at the nearest one that exists.
	Offset int64
	// DryRun only returns the report.
	DryRun bool
}

// Reset deletes the state of a stopped app in all of its processes and sets the offsets at which it continues. Output topics keep
// what the app has written, and get results a second time: see [ResetReport.Warnings] of a dry run. cfg
// needs AppID and the settings of the connection, but no topology.
//
// Event-sourced entities keep their events, and continue with the next command. Only their states are computed again.
//
// The inputs of a Permanent store keep their offsets too, so other stores can't be recomputed from those inputs. If the app has
// such stores, Reset is refused unless cfg.AcceptLostRecords is set.
//
// If an input has lost its oldest records, windowed operators will leave out the windows that may lack some of them. If other
// results depend on records that retention or compaction has removed, Reset is also refused unless cfg.AcceptLostRecords is set.
//
// Repeat a Reset that has failed or was interrupted. The app does not start before that. State directories can stay: the app
// ignores what they have of deleted topics.
//
// The error is [stream.ErrNoApp] if the cluster has no data of the app.
func Reset(ctx context.Context, cfg stream.Config, options ResetOptions) (*ResetReport, error) {
	if err := member.CheckAppID(cfg.AppID); err != nil {
		return nil, err
	}
	c, err := connect(cfg)
	if err != nil {
		return nil, err
	}
	defer c.Close()
	r := &reset{client: c, cfg: cfg, options: options, report: ResetReport{App: cfg.AppID, Inputs: []ResetInput{}, Deleted: []string{}}}
	err = r.prepare(ctx)
	if err == nil && !options.DryRun {
		err = r.run(ctx)
	}
	if err != nil {
		return nil, fmt.Errorf("stream: reset app %q: %w", cfg.AppID, err)
	}
	return &r.report, nil
}

// reset is a Reset in progress.
type reset struct {
	client   *client.Client
	cfg      stream.Config
	options  ResetOptions
	manifest *deploy.Manifest // what the app ran last; nil if it has not run since the last reset
	offsets  plantopic.Offsets
	obsolete []client.Partition // committed partitions of the topics to delete
	report   ResetReport
}

// prepare finds out what to do.
func (r *reset) prepare(ctx context.Context) (err error) {
	if err := offline.CheckStopped(ctx, r.client, r.cfg.AppID); err != nil {
		return err
	}
	r.manifest, err = plantopic.ReadManifest(ctx, r.client, r.cfg.AppID)
	if err != nil {
		return err
	}
	if err := plantopic.CheckNotAdopted(ctx, r.client, r.cfg.AppID); err != nil {
		return err
	}
	fetched, err := r.client.CommittedOffsets(ctx, r.cfg.AppID, nil)
	if err != nil {
		return err
	}
	committed := plantopic.SalvageOffsets(fetched)
	if r.manifest == nil && !committed.HasCheckpoint() {
		return stream.ErrNoApp
	}
	own := map[string]bool{plan.ManifestTopicName(r.cfg.AppID): true, plan.ProgressTopic(r.cfg.AppID): true}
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
		own[plan.RedriveTopic(r.cfg.AppID, name)] = true // the record of a letter is read again, too
	}
	topics, err := r.client.Topics(ctx)
	if err != nil {
		return err
	}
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
		for i := range topics[name].Partitions {
			if inputs[name] {
				partitions = append(partitions, client.Partition{Topic: name, Partition: int32(i)})
			}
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

// chooseOffsets decides where the app begins in the partitions of its inputs, and reports the consequences.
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
	var rewound int64
	if r.manifest != nil {
		rewound = r.manifest.Rewound(committed.ByTopic())
		r.manifest.ResetFrom = rewound
	}
	for _, p := range partitions {
		topic := topics[p.Topic]
		input := ResetInput{Topic: p.Topic, Partition: p.Partition, From: -1}
		fresh := checkpoint.Initial()
		fresh.TopicID = topic.ID
		o, isCommitted := committed[p]
		if isCommitted {
			input.From = o.Offset
		}
		if isCommitted && r.continues(o, topic) {
			if o.Unreadable != nil || o.SetByOthers() {
				o.Checkpoint = fresh
			}
			o.Checkpoint.Reset.Continues = true
			if o.Offset > 0 {
				input.Emptied = r.emptiedStores(p.Topic)
			}
		} else {
			before := o.Checkpoint
			input.Feeds = state[p.Topic]
			input.Resized = before.Input.Split.From > 0
			input.Cut = before.Provenance.Cut
			fresh.Task.Rewound = max(rewound, before.Task.Rewound)
			fresh.Provenance.Cut = input.Cut
			fresh.Reset.FedState = len(input.Feeds) > 0
			if fresh.Reset.FedState {
				fresh.Provenance.LostUntil = lostUntil(o, topic, targets[p])
			}
			o = checkpoint.Commit{Offset: targets[p], LeaderEpoch: -1, Checkpoint: fresh}
		}
		o.Checkpoint.Reset.Renewed = pastSinks
		input.To = o.Offset
		r.offsets[p] = o
		r.report.Inputs = append(r.report.Inputs, input)
	}
	switch {
	case !r.report.ReadsAgain():
	case r.manifest == nil:
		r.report.Outputs = []string{"all of its outputs"}
	default:
		r.report.Outputs = r.manifest.Outputs()
	}
	return r.findResized(ctx, topics)
}

// findState returns the operators whose state each input feeds. It also reports the topics of sinks in which records wait.
//
// A reset deletes what this is found out from. So it leaves the answer for a repetition: in the plan until that is deleted, and in the offsets.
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
	for i, t := range slices.Concat(r.manifest.Repartitions, r.manifest.RetiredRepartitions) {
		retired := i >= len(r.manifest.Repartitions)
		sinks[t.Topic] = t.Role == "sink"
		if sinks[t.Topic] && retired {
			places = append(places, deploy.Place{Topic: t.Topic})
		}
	}
	waiting, err := r.waiting(ctx, places, committed)
	for _, p := range waiting {
		if sinks[p.Topic] {
			r.report.Unwritten = append(r.report.Unwritten, p.Topic)
		}
	}
	r.manifest.ResetFeeds = r.manifest.StateByInput(waiting)
	return r.manifest.ResetFeeds, err
}

// waiting returns the places in which records may be waiting. Only checkpoints tell which stores hold records, so if
// one is unreadable, all stores count.
func (r *reset) waiting(ctx context.Context, places []deploy.Place, committed plantopic.Offsets) ([]deploy.Place, error) {
	query := plantopic.Query{Ends: deploy.TopicsOf(places), SkipUnreadable: true}
	snapshot, err := plantopic.ReadSnapshot(ctx, r.client, r.cfg.AppID, query, time.Now)
	if err != nil {
		return nil, err
	}
	waiting := plantopic.InspectPlaces(ctx, r.client, snapshot, places).Waiting(places)
	if committed.Refusal(r.cfg.AppID) != nil {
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
	return r.client.CommitOffsets(ctx, r.cfg.AppID, encoded)
}

// targets returns the offsets at which the app begins. state is the result of findState.
func (r *reset) targets(ctx context.Context, partitions []client.Partition, state map[string][]string) (map[client.Partition]int64, error) {
	if len(partitions) == 0 {
		return nil, nil
	}
	starts, err := r.client.ListOffsets(ctx, partitions, client.EarliestOffset, false)
	if err != nil {
		return nil, err
	}
	ends, err := r.client.ListOffsets(ctx, partitions, client.LatestOffset, false)
	if err != nil {
		return nil, err
	}
	at := make(map[client.Partition]int64, len(partitions))
	if !r.options.Time.IsZero() {
		if at, err = r.client.ListOffsets(ctx, partitions, r.options.Time.UnixMilli(), false); err != nil {
			return nil, err
		}
	}
	for _, p := range partitions {
		to := r.options.Offset
		if !r.options.Time.IsZero() {
			to = at[p]
			if to < 0 { // no record is that late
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
	if err := offline.CheckDeletable(ctx, r.client, r.report.Deleted); err != nil {
		return fmt.Errorf("nothing was changed: %w", err)
	}
	for i, step := range r.steps() {
		err := ctx.Err()
		if err == nil {
			err = step(ctx)
		}
		if err != nil && i > 0 {
			err = fmt.Errorf("the reset is not complete, and the app does not start before that: run it again: %w", err)
		}
		if err != nil {
			return err
		}
		r.cfg.Logger.Debug().Str("app", r.cfg.AppID).Int("step", i+1).Msg("finished a step of the reset")
	}
	return nil
}

// steps returns the steps of a reset. Offsets and state cannot change together, so the first step marks the plan, which
// prevents a start of the app, and the last one deletes it. After an interruption, all steps can run again.
func (r *reset) steps() []func(context.Context) error {
	commit := r.commit
	if r.manifest == nil { // there is no state, and all offsets are replaced
		return []func(context.Context) error{commit, func(ctx context.Context) error { return offline.DeleteTopics(ctx, r.client, r.report.Deleted...) }}
	}
	planTopic := plan.ManifestTopicName(r.cfg.AppID)
	return []func(context.Context) error{
		func(ctx context.Context) error {
			if err := r.setResetting(ctx, true); err != nil {
				return err
			}
			err := offline.CheckStopped(ctx, r.client, r.cfg.AppID)
			if err != nil { // it has started since, and not seen the flag
				err = errors.Join(err, r.setResetting(ctx, false))
			}
			return err
		},
		r.deleteOffsets,
		func(ctx context.Context) error {
			return offline.DeleteTopics(ctx, r.client, slices.DeleteFunc(slices.Clone(r.report.Deleted), func(name string) bool { return name == planTopic })...)
		},
		commit,
		func(ctx context.Context) error { return offline.DeleteTopics(ctx, r.client, planTopic) },
	}
}

// deleteOffsets deletes the app's group with all of its offsets. But the group must stay if an input continues or has
// lost records: after an interruption, the next attempt would otherwise rewind that input, or forget the loss.
func (r *reset) deleteOffsets(ctx context.Context) error {
	if r.needsCheckpoints() {
		return r.client.DeleteOffsets(ctx, r.cfg.AppID, r.obsolete)
	}
	err := r.client.DeleteGroups(ctx, r.cfg.AppID)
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
	return plantopic.Write(ctx, r.client, r.cfg.AppID, r.cfg.AppID, encoded, time.Now())
}
