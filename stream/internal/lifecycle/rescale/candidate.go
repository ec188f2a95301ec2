package rescale

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"slices"
	"sync/atomic"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/pause"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/state"
	"github.com/leatlog/leat/stream/internal/lifecycle/deploy"
	"github.com/leatlog/leat/stream/internal/lifecycle/offline"
	"github.com/leatlog/leat/stream/internal/lifecycle/plantopic"
	"github.com/leatlog/leat/stream/internal/lifecycle/transition"
	"github.com/leatlog/leat/stream/internal/manifest"
	"github.com/leatlog/leat/stream/internal/topics"
	"github.com/leatlog/leat/stream/report"
)

const (
	// closeEnough is how far the copy may trail the app when a candidate counts as prepared. The handover's pause includes
	// that time.
	closeEnough = 2 * time.Second
	// progressPoll is how often a candidate looks at the copy's progress while it waits for it.
	progressPoll = 20 * time.Millisecond
)

// Candidate is a process's part in rescaling a running app. It is safe for concurrent use.
type Candidate struct {
	// proposal is the rescale as Propose has found it. It doesn't change afterwards.
	proposal *rescale
	// id names the copies. All candidates arrive at the same ID, as long as the app keeps its changelogs.
	id        string
	remaining atomic.Int64
}

// Propose returns a candidate for a rescale, or nil if there is nothing to rescale. It returns
// [transition.ErrConflict] if another change to the app is being committed or finished.
func Propose(ctx context.Context, cfg Config) (*Candidate, error) {
	r := &rescale{Config: cfg}
	basis, err := r.App.Read(ctx)
	if err != nil {
		return nil, err
	}
	if basis.IsHeld() && !basis.Copied {
		return nil, transition.ErrConflict
	}
	if r.isFulfilled(basis) {
		r.warnOfSmallTopics(basis.Manifest)
	} else {
		err = r.prepareBesideApp(ctx, basis)
	}
	if errors.Is(err, plantopic.ErrNoApp) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	for _, warning := range r.warnings {
		r.Log.Warn().Msg(warning)
	}
	if len(r.work.Stores) == 0 && !slices.ContainsFunc(r.work.Sources, r.isInternal) {
		return nil, nil
	}
	if err := r.checkCopyable(); err != nil {
		return nil, fmt.Errorf("nothing was changed: %w", err)
	}
	if err := errors.Join(r.checkPermission(ctx), r.App.CheckTransactions(ctx), plantopic.CheckRelease(ctx, r.Client, r.ID)); err != nil {
		return nil, fmt.Errorf("nothing was changed: %w", err)
	}
	id, err := r.copyID(ctx)
	if err != nil {
		return nil, err
	}
	return &Candidate{proposal: r, id: id}, nil
}

// checkCopyable returns an error unless the work can be done while the app runs.
func (r *rescale) checkCopyable() error {
	inPlace := func(why string) error {
		return fmt.Errorf("%s, so the app can't be rescaled while it runs: stop all of its processes, and start one with --rescale %d (or call admin.Rescale)",
			why, r.work.To)
	}
	if entities := r.entities(); len(entities) > 0 {
		return inPlace(fmt.Sprintf("the senders of commands must notice the new partitions of entity %s", entities[0].Name))
	}
	if r.stuck {
		return inPlace("an input has more partitions than the stores that it feeds")
	}
	if len(r.work.Stores) == 0 { // without new changelogs, the candidates would count as the serving version
		return inPlace("no store needs to move")
	}
	for _, s := range r.work.Sources {
		if !r.isInternal(s) && worksByKey(r.reader(s.Topic)) && r.planned(s).DisorderMS > 0 {
			return fmt.Errorf("source %q sorts its records, and several tasks can't share those that are waiting: "+
				"put a Repartition after it, deploy that program, and rescale it afterwards", r.planned(s).Operator)
		}
	}
	if !r.hasRecordedStructure() {
		return errors.New("the topology is not the one that is running: rescale with the previous program, and deploy this one afterwards")
	}
	for _, s := range r.manifest.Stores {
		if s.Immovable && slices.Contains(r.changelogs(), s.Changelog) {
			return fmt.Errorf("the running program may write any key to store %q: deploy this program first, and rescale it afterwards", s.Name)
		}
	}
	return nil
}

// hasRecordedStructure reports whether the program could run beside the app's current processes.
func (r *rescale) hasRecordedStructure() bool {
	return deploy.Structure(manifest.New(r.Plan, r.ID, r.ranWith())) == deploy.Structure(r.manifest)
}

// changelogs returns the changelogs that are split.
func (r *rescale) changelogs() (names []string) {
	for _, s := range r.work.Stores {
		names = append(names, s.Topic)
	}
	return names
}

// copyID derives an ID from everything that determines the contents of the copies.
func (r *rescale) copyID(ctx context.Context) (string, error) {
	found, err := r.Client.Topics(ctx, r.changelogs()...)
	if err != nil {
		return "", err
	}
	sum := crc32.NewIEEE()
	for _, name := range slices.Sorted(slices.Values(r.changelogs())) {
		topic := found[name]
		if topic == nil {
			return "", fmt.Errorf("changelog %s: %w", name, client.ErrUnknownTopic)
		}
		if topic.ID == [16]byte{} {
			return "", fmt.Errorf("the cluster has no topic IDs, which Kafka added in 2.8: stop the app, and start one process with --rescale %d", r.work.To)
		}
		fmt.Fprintln(sum, name, topic.ID, len(topic.Partitions), r.work.To)
	}
	return fmt.Sprintf("%08x", sum.Sum32()), nil
}

// group returns the consumer group in which the candidates share the copying.
func (c *Candidate) group() string { return plan.RebuildApp(c.proposal.ID, c.id) }

// copyOf returns the topic to which a store's changelog is copied.
func (c *Candidate) copyOf(s *store) string {
	return plan.ChangelogTopic(c.proposal.ID, state.Spec{Name: c.proposal.rowsOf(s).store, Rebuild: c.id})
}

// Manifest returns the manifest that the rescale would commit if the app stayed as [Propose] has found it.
func (c *Candidate) Manifest() *manifest.Manifest { return c.manifestAfter(c.proposal) }

func (c *Candidate) manifestAfter(r *rescale) *manifest.Manifest {
	return deploy.Rescaled(deploy.WithCopies(r.manifest, r.changelogs(), c.id), r.topics(), r.work.To)
}

// Partitions returns the future partition counts of the topics that the new tasks will read. It leaves out the inputs of
// stateless tasks, because only [Candidate.Verify] decides whether to split them.
func (c *Candidate) Partitions() map[string]int32 {
	r := c.proposal
	counts := map[string]int32{}
	for _, s := range r.work.Sources {
		if r.isInternal(s) || worksByKey(r.reader(s.Topic)) {
			counts[s.Topic] = r.work.To
		}
	}
	return counts
}

// PlacesToEmpty returns the stores whose waiting records would make [Candidate.Verify] refuse the rescale, if a drain can
// finish those records.
func (c *Candidate) PlacesToEmpty() []manifest.WaitingPlace {
	r := c.proposal
	return slices.DeleteFunc(r.manifest.DrainablePlaces(), func(p manifest.WaitingPlace) bool {
		return !slices.ContainsFunc(r.work.Stores, func(s *store) bool { return s.Topic == p.Topic && r.rowsOf(s).routing.IfWaiting })
	})
}

// review repeats the proposal for the app as it is now. It returns a [report.PlanError] if the copies no longer suit it.
func (c *Candidate) review(ctx context.Context, isRunning bool) (*rescale, error) {
	r := &rescale{Config: c.proposal.Config, isRunning: isRunning}
	basis, err := r.App.Read(ctx)
	if err != nil {
		return nil, err
	}
	if basis.Manifest != nil && basis.Manifest.Uses(c.copyOf(c.proposal.work.Stores[0])) {
		return nil, transition.ErrConflict // another candidate has committed the rescale
	}
	changed := &report.PlanError{Differences: []string{"the app has changed since this process began to rescale it: start the process again"}}
	if basis.Manifest == nil {
		return nil, changed
	}
	r.useManifest(basis.Manifest)
	if r.checkPlan() != nil || !r.hasRecordedStructure() {
		return nil, changed
	}
	if err := r.prepare(ctx, basis); err != nil {
		return nil, err
	}
	if id, err := r.copyID(ctx); err != nil {
		return nil, err
	} else if id != c.id {
		return nil, changed
	}
	return r, r.checkCopyable()
}

// Recheck returns a [report.PlanError] if the rescale has become impossible, and another error if it should wait. The
// app may be running.
func (c *Candidate) Recheck(ctx context.Context) error {
	r, err := c.review(ctx, true)
	if err == nil {
		_, err = r.checkApp(ctx)
	}
	return err
}

// Preview is the same as [Candidate.Recheck], because a rescale never needs a rehearsal.
func (c *Candidate) Preview(ctx context.Context) (isInDoubt bool, err error) {
	return false, c.Recheck(ctx)
}

// AwaitClose waits up to two seconds for the copy to catch up with the running app, and reports whether it has.
func (c *Candidate) AwaitClose(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, closeEnough)
	defer cancel()
	ends, err := c.proposal.Client.ListOffsets(ctx, c.parents(), client.LatestOffset, true)
	return err == nil && c.awaitCopy(ctx, ends) == nil
}

// Remaining returns how many offsets the copy lacked when this candidate last waited for it.
func (c *Candidate) Remaining() int64 { return c.remaining.Load() }

// Verify checks the held app, waits until the copy is complete, and returns what to commit. Afterwards, [Resume] has only
// the unread records and the offsets left to move.
func (c *Candidate) Verify(ctx context.Context) (outcome transition.Outcome, err error) {
	r, err := c.review(ctx, false)
	if err != nil {
		return outcome, err
	}
	committed, err := r.checkApp(ctx)
	if err != nil {
		return outcome, fmt.Errorf("the rescale is refused, and nothing was changed: %w", err)
	}
	ids := topics.NewIDs(r.Client)
	if err := ids.LookUpCluster(ctx); err != nil {
		return outcome, err
	}
	ends, err := ids.ChangelogEnds(ctx, c.parents(), committed.ByTopic(), false)
	if err != nil {
		return outcome, err
	}
	if err := c.awaitCopy(ctx, ends); err != nil {
		return outcome, err
	}
	outcome.Manifest, err = c.manifestAfter(r).Encode()
	if err != nil {
		return outcome, err
	}
	outcome.Work, err = offline.EncodeWork(plantopic.Work{}, work{To: r.work.To, Sources: r.work.Sources})
	return outcome, err
}

// parents returns all partitions of the changelogs that are copied.
func (c *Candidate) parents() (partitions []client.Partition) {
	for _, s := range c.proposal.work.Stores {
		partitions = append(partitions, client.PartitionRange(s.Topic, 0, s.From)...)
	}
	return partitions
}

// awaitCopy waits until the copies include all records before some offsets.
func (c *Candidate) awaitCopy(ctx context.Context, ends map[client.Partition]int64) error {
	for range pause.Every(ctx, progressPoll) {
		copied, err := c.readProgress(ctx, c.proposal.Client.CommittedSoFar, c.parents())
		if err != nil {
			return err
		}
		var remaining int64
		for p, end := range ends {
			remaining += max(0, end-cmp.Or(copied[p], &progress{}).next)
		}
		c.remaining.Store(remaining)
		haveAllBegun := len(copied) == len(ends) // otherwise a late copier could take the app's first rows for a lost copy
		if remaining == 0 && haveAllBegun {
			return nil
		}
	}
	return ctx.Err()
}
