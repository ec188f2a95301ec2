package rescale

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/entity/catalog"
	"github.com/leatlog/leat/stream/internal/lifecycle/deploy"
	"github.com/leatlog/leat/stream/internal/lifecycle/offline"
	"github.com/leatlog/leat/stream/internal/lifecycle/plantopic"
	"github.com/leatlog/leat/stream/internal/lifecycle/transition"
	"github.com/leatlog/leat/stream/internal/manifest"
)

// Config describes a rescale.
type Config struct {
	// App is the app to rescale. If its writer has a Failpoint, that is also called after saving the progress.
	offline.App
	Plan *plan.Physical
	// Partitions is the new partition count. AddToInputs allows adding partitions to input topics. DryRun only runs the
	// checks.
	Partitions          int32
	AddToInputs, DryRun bool
	AcceptLostRecords   bool
	Now                 func() time.Time
	// SessionTimeout and TransactionTimeout are those of a [Candidate]'s process.
	SessionTimeout, TransactionTimeout time.Duration
	// SenderDelay is how long the senders of commands may need to notice added partitions.
	SenderDelay time.Duration
}

// SenderDelay is the [Config.SenderDelay] outside of tests. It covers a client, which looks for new partitions every two seconds,
// and an app, which does so every five.
const SenderDelay = 8 * time.Second

// work holds a rescale's plan and progress. It is stored as [plantopic.Work.Detail].
type work struct {
	To      int32     `json:"to"`
	Sources []*source `json:"sources"`
	Stores  []*store  `json:"stores"`
	// Done is the number of completed steps.
	Done int `json:"done"`
	// Since is no later than the start of the current store's copy, in Unix milliseconds. It shows whether an interrupted
	// copy is too old to build on; see [rescale.copyRows].
	Since int64 `json:"since"`
}

// source is a topic whose readers are split.
type source struct {
	Topic string `json:"topic"`
	From  int32  `json:"from"`
	// Ends holds the original partitions' end offsets before anything was copied.
	Ends []int64 `json:"ends"`
	// After has the offsets at which the tasks continue.
	After []client.Offset `json:"after"`
}

// store is a store that is split. Topic is its changelog.
type store struct {
	Topic string `json:"topic"`
	From  int32  `json:"from"`
}

// storeOf returns the store that has a changelog.
func (r *rescale) storeOf(changelog string) *store {
	return r.work.Stores[slices.IndexFunc(r.work.Stores, func(s *store) bool { return s.Topic == changelog })]
}

// isInternal reports whether a source is a repartition topic.
func (r *rescale) isInternal(s *source) bool { return r.Plan.Input(s.Topic) == nil }

// topics returns the topics that get more partitions.
func (r *rescale) topics() []string {
	names := r.changelogs()
	for _, s := range r.work.Sources {
		names = append(names, s.Topic)
	}
	for _, e := range r.entities() {
		names = append(names, e.events())
	}
	slices.Sort(names)
	return slices.Compact(names) // an event topic is listed twice if the app also reads it
}

// rescale is a Run in progress.
type rescale struct {
	Config
	manifest *manifest.Manifest
	work     work
	warnings []string
	// stuck is set if the app can't run until it is rescaled, because partitions were already added to a stateful input.
	stuck bool
	// isRunning is set if the app's tasks and sources may be running. The checks must not disturb them.
	isRunning bool

	// out is nil until the commit.
	out *offline.Writer
}

// Run rescales a stopped app in place, or completes a rescale that was interrupted. If there is nothing to do, the app may be running.
// The results are those of admin.RescaleReport.
func Run(ctx context.Context, cfg Config) (rescaled, warnings []string, err error) {
	r := &rescale{Config: cfg}
	err = r.run(ctx)
	return r.topics(), r.warnings, err
}

// Resume takes over an app's unfinished rescale, and finishes it. cfg.Partitions can be 0.
func Resume(ctx context.Context, cfg Config, basis *offline.Basis) error {
	r := &rescale{Config: cfg}
	return r.resume(ctx, basis)
}

func (r *rescale) resume(ctx context.Context, basis *offline.Basis) error {
	if err := basis.Unfinished.DecodeDetail(&r.work); err != nil {
		return err
	}
	if r.Partitions != 0 && r.Partitions != r.work.To {
		return basis.Unfinished.Refusal()
	}
	r.useManifest(basis.Manifest)
	if err := r.checkPlan(); err != nil {
		return fmt.Errorf("%w; %w", basis.Unfinished.Refusal(), err)
	}
	if !r.fitsPlan() {
		return errors.New("the stored progress of the rescale doesn't fit the app's plan: find out who has edited it, and restore or reset the app")
	}
	small, err := r.smallTopics(ctx)
	if err != nil {
		return err
	}
	if err := client.CheckScope(ctx, client.OnTopics(kmsg.ACLOperationAlter, small...)...); err != nil || r.DryRun {
		return err
	}
	op, err := basis.TakeOver(ctx)
	if err != nil {
		return err
	}
	return op.Finish(ctx, r.runSteps)
}

// fitsPlan reports whether stored work splits only the plan's topics, as a survey would. The app's user may have edited it.
func (r *rescale) fitsPlan() bool {
	read, _, changelogs := r.Plan.Topics(r.ID)
	splitsEvenly := func(from int32) bool { return from > 0 && from <= r.work.To && r.work.To%from == 0 }
	isForeignSource := func(s *source) bool { return s == nil || !slices.Contains(read, s.Topic) || !splitsEvenly(s.From) }
	isForeignStore := func(s *store) bool { return s == nil || !slices.Contains(changelogs, s.Topic) || !splitsEvenly(s.From) }
	return r.work.Done >= 0 && !slices.ContainsFunc(r.work.Sources, isForeignSource) && !slices.ContainsFunc(r.work.Stores, isForeignStore)
}

func (r *rescale) run(ctx context.Context) error {
	basis, err := r.App.Read(ctx)
	if err != nil {
		return err
	}
	if basis.Unfinished.Kind == transition.Rescale && !basis.Copied {
		// The app's processes finish the work themselves. Taking it away from them would prolong their pause.
		if err := offline.CheckStopped(ctx, r.Client, r.ID); err != nil {
			return err
		}
		return r.resume(ctx, basis)
	}
	err = r.prepareBesideApp(ctx, basis)
	if errors.Is(err, transition.ErrConflict) {
		return r.run(ctx)
	}
	if err != nil || len(r.work.Sources) == 0 {
		return err
	}
	// There is work to do, so the app must be stopped. It may have been running until now, so prepare again.
	if basis, err = r.App.ReadStopped(ctx); err != nil {
		return err
	}
	r.isRunning = false
	if err := r.prepare(ctx, basis); err != nil || len(r.work.Sources) == 0 {
		return err
	}
	if err := r.check(ctx); err != nil {
		return fmt.Errorf("nothing was changed: %w", err)
	}
	if r.DryRun {
		return nil
	}
	op, err := r.commit(ctx, basis)
	if err != nil {
		return err
	}
	return op.Finish(ctx, r.runSteps)
}

func (r *rescale) useManifest(m *manifest.Manifest) {
	r.manifest = m
	r.Plan = r.Plan.WithRebuilds(m.Rebuilds())
}

// prepare finds out what to do.
func (r *rescale) prepare(ctx context.Context, basis *offline.Basis) error {
	r.work = work{To: r.Partitions}
	r.warnings = nil
	r.useManifest(basis.Manifest)
	switch {
	case basis.IsHeld():
		return basis.Unfinished.Refusal()
	case r.manifest == nil:
		return plantopic.ErrNoApp
	}
	if err := basis.CheckOriginal(ctx, r.Client, r.manifest); err != nil {
		return err
	}
	err := r.survey(ctx)
	if err == nil && len(r.work.Sources) == 0 {
		return nil
	}
	return cmp.Or(r.checkPlan(), err)
}

// isFulfilled reports whether the app has already had the request, at its last rescale or its first start. Processes often
// keep the request in their settings. If a later deploy adds a smaller topic, those that start after its handover must not
// begin another rescale: they might never outnumber the others, and would stay without tasks.
func (r *rescale) isFulfilled(basis *offline.Basis) bool {
	return basis.Manifest != nil && basis.Manifest.RescaledTo == r.Partitions && !basis.IsHeld()
}

// warnOfSmallTopics names the repartition topics to which a fulfilled request hasn't applied.
func (r *rescale) warnOfSmallTopics(m *manifest.Manifest) {
	for _, t := range m.Repartitions {
		if t.Role == manifest.Repartition && t.Partitions < r.Partitions {
			r.warn("topic %s keeps its %d partitions, because the app has had --rescale %d before: to rescale it, use a higher number, or stop the app first",
				t.Topic, t.Partitions, r.Partitions)
		}
	}
}

// prepareBesideApp is like prepare for an app that may be running. It returns [transition.ErrConflict] if another process
// has committed an operation meanwhile, because the topics then needn't fit the manifest.
func (r *rescale) prepareBesideApp(ctx context.Context, basis *offline.Basis) (err error) {
	r.isRunning, err = plantopic.IsRunning(ctx, r.Client, r.ID)
	if err != nil {
		return err
	}
	if r.isRunning && r.isFulfilled(basis) {
		r.warnOfSmallTopics(basis.Manifest)
		return nil
	}
	refused := r.prepare(ctx, basis)
	now, err := r.App.Read(ctx)
	if err == nil && now.Record.Generation != basis.Record.Generation {
		return transition.ErrConflict
	}
	return cmp.Or(err, refused)
}

// step is a part of the work that can be repeated until the next one begins.
type step struct {
	what string
	run  func(context.Context) error
}

func (r *rescale) steps() []step {
	steps := []step{{"adding partitions", r.addPartitions}}
	if len(r.entities()) > 0 {
		steps = append(steps, step{"waiting for the senders of commands to use the new partitions", r.awaitSenders})
	}
	for _, e := range r.entities() {
		steps = append(steps, step{"recording the split offsets of topic " + e.events(), func(ctx context.Context) error {
			return catalog.RecordSplit(ctx, r.Client, e.Name, e.From, r.work.To)
		}})
	}
	steps = append(steps, step{"noting where the tasks have stopped", r.noteOffsets})
	for _, s := range r.work.Stores {
		name := r.rowsOf(s).store
		steps = append(steps,
			step{fmt.Sprintf("copying store %q", name), func(ctx context.Context) error { return r.copyRows(ctx, s) }},
			step{fmt.Sprintf("deleting the moved rows of store %q", name), func(ctx context.Context) error { return r.deleteMoved(ctx, s) }})
	}
	for _, s := range r.work.Sources {
		if r.isInternal(s) {
			steps = append(steps, step{"moving the unread records of topic " + s.Topic, func(ctx context.Context) error { return r.moveRecords(ctx, s) }})
		}
	}
	return append(steps, step{"committing the offsets", r.commitOffsets})
}

func (r *rescale) runSteps(ctx context.Context, op *offline.Operation) error {
	r.out = op.Out
	for steps := r.steps(); r.work.Done < len(steps); {
		s := steps[r.work.Done]
		if err := op.Step(ctx, s.what); err != nil {
			return err
		}
		err := s.run(ctx)
		if err == nil {
			err = r.out.Commit(ctx)
		}
		if err == nil {
			r.work.Done++
			err = op.SaveProgress(ctx, r.work)
		}
		if err == nil && r.Writer.Failpoint != nil {
			err = r.Writer.Failpoint()
		}
		if err != nil {
			return fmt.Errorf("%s: %w", s.what, err)
		}
	}
	return nil
}

// addPartitions grows the topics to the new partition count.
func (r *rescale) addPartitions(ctx context.Context) error {
	small, err := r.smallTopics(ctx)
	if err != nil || len(small) == 0 {
		return err
	}
	return r.Client.AddPartitions(ctx, int(r.work.To), small...)
}

// smallTopics returns the topics that do not have their new partitions yet.
func (r *rescale) smallTopics(ctx context.Context) ([]string, error) {
	names := r.topics()
	topics, err := r.Client.Topics(ctx, names...)
	return slices.DeleteFunc(names, func(name string) bool {
		return topics[name] != nil && len(topics[name].Partitions) >= int(r.work.To)
	}), err
}

func (r *rescale) commitOffsets(ctx context.Context) error {
	if _, err := r.committed(ctx); err != nil { // fail if the offsets have expired, because new commits would hide the loss
		return err
	}
	offsets := map[client.Partition]client.Offset{}
	for _, s := range r.work.Sources {
		for p, o := range s.After {
			offsets[client.Partition{Topic: s.Topic, Partition: int32(p)}] = o
		}
	}
	return r.out.CommitOffsets(ctx, r.ID, offsets)
}

// commit commits the work, along with a manifest that has the new partition counts.
func (r *rescale) commit(ctx context.Context, basis *offline.Basis) (*offline.Operation, error) {
	split := r.topics()
	m := deploy.Rescaled(r.manifest, split, r.work.To)
	encoded, err := m.Encode()
	if err != nil {
		return nil, err
	}
	isFilled := func(s *manifest.Store) bool { return s.Permanent && slices.Contains(split, s.Changelog) }
	remaining := plantopic.Work{Filled: manifest.ChangelogsWhere(m.Stores, isFilled)}
	return basis.Commit(ctx, offline.Change{Kind: transition.Rescale, Manifest: encoded, Work: remaining, Detail: r.work})
}
