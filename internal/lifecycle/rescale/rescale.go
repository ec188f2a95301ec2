package rescale

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/rs/zerolog"

	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/kafka/record"
	"github.com/leatlog/leat/internal/lifecycle/deploy"
	"github.com/leatlog/leat/internal/lifecycle/offline"
	"github.com/leatlog/leat/internal/lifecycle/plantopic"
)

// Config describes a rescale.
type Config struct {
	App    string
	Plan   *plan.Physical
	Client *client.Client
	Log    zerolog.Logger
	// Partitions is the new partition count. AddToInputs allows adding partitions to input topics. DryRun only runs the
	// checks.
	Partitions          int32
	AddToInputs, DryRun bool
	// These come from stream.Config.
	ExactlyOnce, AcceptLostRecords bool
	Codec                          record.Codec
	Now                            func() time.Time
	// Stopped returns an error if the app is running.
	Stopped func(context.Context) error
	// Failpoint is called before and after each transaction, unless it is nil. Its error interrupts the rescale.
	Failpoint func() error
	// TransactionBytes is roughly how many bytes of input to copy per transaction. The default is 16 MiB.
	TransactionBytes int
	// SenderDelay is how long the senders of commands may need to notice added partitions.
	SenderDelay time.Duration
	// SaveInterval is the minimum time between progress records within a step. They should be rare, because the app has
	// to read past them at every start.
	SaveInterval time.Duration
}

// Report lists the rescaled topics and any warnings. See admin.RescaleReport.
type Report struct {
	Topics   []string `json:"topics"`
	Warnings []string `json:"warnings,omitempty"`
}

// ErrNoPlan means that the app has not run yet, or has neither stores nor internal topics.
var ErrNoPlan = errors.New("the cluster has no plan of the app")

// work holds a rescale's plan and progress. It is stored in the plan topic, and is valid only while the manifest's
// Rescaling flag is set.
type work struct {
	To      int32     `json:"to"`
	Sources []*source `json:"sources"`
	Stores  []*store  `json:"stores"`
	// Entities lists the entities whose events are split. Their other topics are in Sources and Stores.
	Entities []entity `json:"entities,omitempty"`
	// Done is the number of completed steps. Next is the changelog position at which the current step resumes.
	Done int    `json:"done"`
	Next cursor `json:"next"`
	// Since is no later than the start of the current store's copy, in Unix milliseconds. It shows whether an interrupted
	// copy is too old to resume; see copyLife.
	Since int64 `json:"since"`
}

// cursor is the position of a record in a topic.
type cursor struct {
	Partition int32 `json:"partition"`
	Offset    int64 `json:"offset"`
}

// source is a topic whose readers are split.
type source struct {
	Topic    string `json:"topic"`
	From     int32  `json:"from"`
	Internal bool   `json:"internal"`
	// Before holds the original partitions' committed offsets, and Ends holds their end offsets before anything was
	// copied.
	Before []client.Offset `json:"before"`
	Ends   []int64         `json:"ends"`
	// After has the offsets at which the tasks continue.
	After []client.Offset `json:"after"`
}

// store is a store that is split.
type store struct {
	Name  string  `json:"name"`
	Topic string  `json:"topic"`
	From  int32   `json:"from"`
	Ends  []int64 `json:"ends"`
}

// topics returns the topics that get more partitions.
func (w *work) topics() (names []string) {
	for _, s := range w.Sources {
		names = append(names, s.Topic)
	}
	for _, s := range w.Stores {
		names = append(names, s.Topic)
	}
	for _, e := range w.Entities {
		names = append(names, e.events())
	}
	slices.Sort(names)
	return slices.Compact(names) // an event topic is listed twice if the app also reads it
}

// rescale is a Run in progress.
type rescale struct {
	Config
	manifest *deploy.Manifest
	work     work
	warnings []string
	// stuck is set if the app can't run until it is rescaled, because partitions were already added to a stateful input.
	stuck bool
	out   *offline.Writer
	saved time.Time // when the progress was last saved
}

// Run rescales an app, or completes a rescale that was interrupted. If there is nothing to do, the app may be running.
func Run(ctx context.Context, cfg Config) (Report, error) {
	r := &rescale{Config: cfg}
	err := r.run(ctx)
	return Report{Topics: r.work.topics(), Warnings: r.warnings}, err
}

func (r *rescale) run(ctx context.Context) (err error) {
	if err := r.prepare(ctx); err != nil || len(r.work.Sources) == 0 {
		return err
	}
	if err := r.Stopped(ctx); err != nil {
		return err
	}
	if !r.DryRun {
		r.out, err = r.newWriter(ctx)
		if err != nil {
			return err
		}
		defer r.out.Close()
		// Another rescale may have made progress in the meantime. Now that it is fenced, reread the state.
		if err := r.prepare(ctx); err != nil || len(r.work.Sources) == 0 {
			return err
		}
	}
	if r.manifest.Rescaling == 0 {
		if err := r.check(ctx); err != nil {
			return fmt.Errorf("nothing was changed: %w", err)
		}
	}
	if r.DryRun {
		return nil
	}
	if err := r.runSteps(ctx); err != nil {
		return fmt.Errorf("the rescale is not complete, and the app won't start until it is: run it again, unless another process has taken it over: %w", err)
	}
	return nil
}

func (r *rescale) workKey() string { return r.App + "/rescale" }

// prepare reads the work that is in progress, or finds out what to do.
func (r *rescale) prepare(ctx context.Context) (err error) {
	r.work = work{To: r.Partitions}
	r.warnings = nil
	r.manifest, err = plantopic.ReadManifest(ctx, r.Client, r.App)
	r.Plan = r.Plan.WithRebuilds(r.manifest.Rebuilds())
	switch {
	case err != nil:
		return err
	case r.manifest == nil:
		return ErrNoPlan
	case r.manifest.Resetting:
		return fmt.Errorf("a reset of the app is not complete: run `leat app reset %s` again", r.App)
	case r.manifest.Rescaling == 0:
		if err := plantopic.CheckHistory(ctx, r.Client, r.manifest); err != nil {
			return err
		}
		if err = r.survey(ctx); err == nil && len(r.work.Sources) == 0 {
			return nil
		}
		return cmp.Or(r.checkPlan(), err)
	case r.manifest.Rescaling != r.Partitions:
		return fmt.Errorf("a rescale to %d partitions is not complete: finish it first", r.manifest.Rescaling)
	}
	values, _, err := plantopic.Values(ctx, r.Client, r.App, r.workKey(), 0)
	if err != nil {
		return err
	}
	if len(values) == 0 || json.Unmarshal(values[len(values)-1], &r.work) != nil {
		return fmt.Errorf("the progress of the rescale is missing in topic %q: start the app over with `leat app reset %s`", plan.ManifestTopicName(r.App), r.App)
	}
	return r.checkPlan()
}

// step is a part of the work that can be repeated until the next one begins.
type step struct {
	what string
	run  func(context.Context) error
}

func (r *rescale) steps() []step {
	steps := []step{{"adding partitions", r.addPartitions}}
	steps = append(steps, r.entitySteps()...)
	steps = append(steps, step{"noting where the tasks have stopped", r.noteOffsets})
	for _, s := range r.work.Stores {
		steps = append(steps,
			step{fmt.Sprintf("copying store %q", s.Name), func(ctx context.Context) error { return r.copyRows(ctx, s) }},
			step{fmt.Sprintf("deleting the moved rows of store %q", s.Name), func(ctx context.Context) error { return r.deleteMoved(ctx, s) }})
	}
	for _, s := range r.work.Sources {
		if s.Internal {
			steps = append(steps, step{"moving the unread records of topic " + s.Topic, func(ctx context.Context) error { return r.moveRecords(ctx, s) }})
		}
	}
	return append(steps, step{"committing the offsets", r.commitOffsets})
}

func (r *rescale) runSteps(ctx context.Context) error {
	if err := r.setFlag(ctx); err != nil {
		return err
	}
	for steps := r.steps(); r.work.Done < len(steps); {
		s := steps[r.work.Done]
		r.Log.Info().Int("step", r.work.Done+1).Int("of", len(steps)).Msg("rescale: " + s.what)
		err := s.run(ctx)
		if err == nil {
			r.work.Done++
			r.work.Next = cursor{}
			err = r.save(ctx, nil)
		}
		if err != nil {
			return fmt.Errorf("%s: %w", s.what, err)
		}
	}
	return r.finish(ctx)
}

// save commits the pending writes, and then stores the progress and the manifest, which may be nil. It uses two
// transactions because the plan topic's readers also see aborted records. If a single transaction were aborted, the
// progress record would claim writes that never happened.
func (r *rescale) save(ctx context.Context, manifest []byte) error {
	if err := r.out.Commit(ctx); err != nil {
		return err
	}
	progress, err := json.Marshal(r.work)
	if err != nil {
		return err
	}
	r.saved = r.Now()
	write := func(key string, value []byte) error {
		return r.out.Write(ctx, plan.ManifestTopicName(r.App), &plan.Record{Timestamp: r.saved.UnixMilli(), Key: []byte(key)}, value, 0)
	}
	if err = write(r.workKey(), progress); err == nil && manifest != nil {
		err = write(r.App, manifest)
	}
	if err != nil {
		return err
	}
	return r.out.Commit(ctx)
}

// endTransaction commits in the middle of a step.
func (r *rescale) endTransaction(ctx context.Context) error {
	if r.Now().Sub(r.saved) < r.SaveInterval {
		return r.out.Commit(ctx)
	}
	return r.save(ctx, nil)
}

// setFlag sets the manifest flag that keeps the app from starting. Every attempt rewrites the flag and the progress,
// because the stored values may belong to an aborted transaction, and compaction would then remove them.
func (r *rescale) setFlag(ctx context.Context) error {
	r.manifest.Rescaling = r.work.To
	manifest, err := r.manifest.Encode()
	if err != nil {
		return err
	}
	if err := r.save(ctx, manifest); err != nil || r.work.Done > 0 {
		return err
	}
	return r.Stopped(ctx) // the app may have started since the last check, without seeing the flag
}

// addPartitions grows the topics to the new partition count. This also stops any process that read the manifest just
// before the flag was set, because a process checks its topics before it assigns tasks.
func (r *rescale) addPartitions(ctx context.Context) error {
	small, err := r.smallTopics(ctx)
	if err != nil || len(small) == 0 {
		return err
	}
	return r.Client.AddPartitions(ctx, int(r.work.To), small...)
}

// smallTopics returns the topics that do not have their new partitions yet.
func (r *rescale) smallTopics(ctx context.Context) ([]string, error) {
	names := r.work.topics()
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
	return r.Client.CommitOffsets(ctx, r.App, offsets)
}

// finish writes the new partition counts to the manifest and clears the flag. It doesn't use a transaction, because
// the app can start as soon as the record exists, and an abort must not bring the flag back.
func (r *rescale) finish(ctx context.Context) error {
	m := *r.manifest
	split := r.work.topics()
	m.Rescaling = 0
	m.Topics = slices.Clone(m.Topics)
	m.Repartitions = slices.Clone(m.Repartitions)
	m.Stores = slices.Clone(m.Stores)
	for _, list := range [][]deploy.ManifestTopic{m.Topics, m.Repartitions} {
		for i := range list {
			if slices.Contains(split, list[i].Topic) {
				list[i].Partitions = r.work.To
			}
		}
	}
	for i := range m.Stores {
		if slices.ContainsFunc(m.Stores[i].Sources, func(topic string) bool { return slices.Contains(split, topic) }) {
			m.Stores[i].Partitions = r.work.To
		}
	}
	encoded, err := m.Encode()
	if err != nil {
		return err
	}
	return plantopic.Write(ctx, r.Client, r.App, r.App, encoded, r.Now())
}
