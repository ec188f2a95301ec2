// Package rebuild coordinates a rebuild, which recomputes stores for a new version while the previous version keeps
// serving.
//
// A rebuild is an ordinary app with its own ID, consumer group and topics. The one difference is that it reads only
// up to the offsets that the serving app has committed. Those offsets are called the cut. When the serving app stops,
// both have therefore processed the same input, and the new version can adopt the rebuilt stores. If the rebuild must
// read slightly past the cut to keep records in order, the extra records are called its head start.
//
// Package cut makes the decisions, and docs/contributing/decisions/rebuilds.md describes the whole mechanism.
package rebuild

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/leatlog/leat/internal/engine/checkpoint"
	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/engine/progress"
	"github.com/leatlog/leat/internal/engine/task"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/lifecycle/cut"
	"github.com/leatlog/leat/internal/lifecycle/deploy"
	"github.com/leatlog/leat/internal/lifecycle/plantopic"
)

// ErrOver means that a program with different stores or topics has replaced the serving one, so there is nothing left
// to follow. Usually, that program has adopted the rebuilt stores.
var ErrOver = errors.New("the program that the rebuild follows has been replaced")

// Config configures a [Follower].
type Config struct {
	Client *client.Client
	// Serving is the manifest of the program that the rebuild follows.
	Serving *deploy.Manifest
	Rebuild *deploy.Rebuild
	// Plan is the rebuild's own plan.
	Plan        *plan.Physical
	IdleTimeout time.Duration
}

// Follower keeps track of the cut, and of how far the rebuild is behind it. It is safe for concurrent use.
type Follower struct {
	cfg     Config
	app     string
	rebuild *cut.Rebuild
	// position is nil until the first successful read of the cut.
	position atomic.Pointer[cut.Position]
	// reading serializes reads of the cut, so that an older result can't overwrite a newer one.
	reading sync.Mutex
	// planRead is how far checkServing has read the serving app's plan topic.
	planRead int64
	// finalCut is the latest cut number from [Follower.DeclareFinal], or 0. ownPlanRead is how far readFinalCut has read
	// the rebuild's plan topic.
	finalCut    int64
	ownPlanRead int64
}

// Offsets maps partitions to offsets.
type Offsets map[client.Partition]int64

// New returns a follower that has no cut until the first [Follower.Poll].
func New(cfg Config) *Follower {
	f := &Follower{cfg: cfg, app: plan.RebuildApp(cfg.Serving.App, cfg.Rebuild.ID)}
	f.rebuild = cut.New(cfg.Serving, cfg.Rebuild, cfg.Plan, cfg.IdleTimeout)
	return f
}

// App returns the rebuild's app ID.
func (f *Follower) App() string { return f.app }

// Cut implements [task.Config.Cut].
func (f *Follower) Cut() *task.Cut {
	if position := f.position.Load(); position != nil {
		return position.Cut
	}
	return nil
}

// FirstCheckpoint returns the checkpoint with which the rebuild starts in an input partition.
func (f *Follower) FirstCheckpoint(ctx context.Context, p client.Partition) (checkpoint.Checkpoint, error) {
	position := f.position.Load()
	if position == nil {
		var err error
		if position, _, err = f.advance(ctx); err != nil {
			return checkpoint.Checkpoint{}, err
		}
	}
	return position.FirstCheckpoint(p.Topic, p.Partition), nil
}

// ServingCommits returns the serving app's committed offsets.
func (f *Follower) ServingCommits(ctx context.Context) (deploy.Commits, error) {
	return plantopic.ReadCommits(ctx, f.cfg.Client, f.cfg.Serving.App, false)
}

// advance reads the cut, and gives the rebuild's tasks their next step. It also returns the rebuild's snapshot.
func (f *Follower) advance(ctx context.Context) (*cut.Position, *progress.Snapshot, error) {
	f.reading.Lock()
	defer f.reading.Unlock()
	// Read the rebuild's offsets before the serving app's. In the opposite order, the rebuild could appear to be past the
	// cut, which would look as if the serving app had been rewound.
	own, err := f.snapshot(ctx, f.app, f.rebuild.OwnTopics, nil)
	if err != nil {
		return nil, nil, err
	}
	served, err := f.snapshot(ctx, f.cfg.Serving.App, f.rebuild.ServingTopics, f.rebuild.ReadAheadTopics())
	if err != nil {
		return nil, nil, err
	}
	// Check the manifest last. If it is still unchanged, the offsets above came from the serving program and not from its
	// successor.
	if err := f.checkServing(ctx); err != nil {
		return nil, nil, err
	}
	if err := f.readFinalCut(ctx); err != nil {
		return nil, nil, err
	}
	position := f.rebuild.At(own, served, func(number int64) bool { return number == f.finalCut })
	f.position.Store(position)
	return position, own, nil
}

// snapshot reads an app's offsets. stable lists the topics whose last stable offsets are needed too.
func (f *Follower) snapshot(ctx context.Context, app string, needed func() ([]string, []deploy.Place), stable []string) (*progress.Snapshot, error) {
	topics, places := needed()
	s, err := plantopic.ReadSnapshot(ctx, f.cfg.Client, app, plantopic.Query{Ends: topics, Lag: stable}, time.Now)
	if err != nil {
		return nil, err
	}
	return plantopic.InspectPlaces(ctx, f.cfg.Client, s, places), nil
}

// checkServing returns [ErrOver] unless the serving program's structure is still the recorded one.
func (f *Follower) checkServing(ctx context.Context) error {
	app := f.cfg.Serving.App
	if f.planRead == 0 { // the plan topic may have been deleted
		if found, err := f.cfg.Client.Topics(ctx, plan.ManifestTopicName(app)); err != nil || len(found) == 0 {
			return err
		}
	}
	manifests, end, err := plantopic.Values(ctx, f.cfg.Client, app, app, f.planRead)
	if err != nil {
		return err
	}
	if len(manifests) > 0 {
		recorded, err := plantopic.Latest(manifests)
		if err != nil {
			return err
		}
		if cmp.Or(recorded, &deploy.Manifest{}).Structure() != f.cfg.Serving.Structure() {
			return ErrOver
		}
	}
	f.planRead = end
	return nil
}

// EndAtCut makes the inputs in a rebuild's snapshot appear to end at the cut, so that ordered tasks stop waiting for
// later records. That is only safe once the rebuild may finish; see [task.Cut.Drained]. Until then, EndAtCut returns s
// unchanged and false.
//
// It rereads the cut, because s can include results from another process that has seen a newer cut.
func (f *Follower) EndAtCut(ctx context.Context, s *progress.Snapshot) (*progress.Snapshot, bool) {
	position, _, err := f.advance(ctx)
	if err != nil || !position.Cut.Drained { // Poll reports the error
		return s, false
	}
	return position.EndAtCut(s), true
}

// Status describes a rebuild's progress.
type Status struct {
	// Cut has the serving app's input offsets.
	Cut Offsets
	// Targets has the cut, and the ends of the rebuild's own repartition topics. Committed has the rebuild's offsets in
	// the same partitions.
	Targets, Committed Offsets
	// Sorting holds the position in the processing order of each task that is holding back records from one of the
	// rebuild's repartition topics.
	Sorting map[client.Partition]plan.Turn
	// ServingHasGivenUp is set if the serving program has left the rest of an input partition to its successor.
	ServingHasGivenUp bool
	// Complete is set if the rebuilt changelogs hold the results of all records below the cut.
	Complete bool
	// Gap, if not nil, explains why a cutover at this point wouldn't be seamless. See [cut.Position.CheckSeamless].
	Gap error
	// Outcome holds what the app must record when it adopts the rebuild. See [cut.Position.Outcome].
	Outcome deploy.Outcome
}

// Behind returns how many offsets the rebuild has yet to commit in order to reach some targets.
func (s Status) Behind(targets Offsets) (offsets int64) {
	for p, target := range targets {
		offsets += max(0, target-s.Committed[p])
	}
	return offsets
}

// Poll advances the cut and returns the rebuild's status.
func (f *Follower) Poll(ctx context.Context) (Status, error) {
	position, own, err := f.advance(ctx)
	if err != nil {
		return Status{}, err
	}
	s := Status{Cut: Offsets{}, Targets: Offsets{}, Committed: Offsets{}, Complete: position.Complete(), Gap: position.CheckSeamless()}
	s.Outcome = position.Outcome()
	s.ServingHasGivenUp = position.ServingHasGivenUp()
	s.Sorting = map[client.Partition]plan.Turn{}
	topics, _ := f.rebuild.OwnTopics()
	for _, topic := range topics {
		served := position.Cut.Inputs[topic]
		for i, at := range own.Topics[topic] {
			p := client.Partition{Topic: topic, Partition: int32(i)}
			s.Committed[p] = at.Processed
			s.Targets[p] = at.End
			if i >= len(served) {
				if at.Checkpoint.Input.Sorter != nil {
					s.Sorting[p] = at.Checkpoint.Task.LatestTurn
				}
				if f.rebuild.AwaitsStop() { // the records in a sorter may have to stay there until the cutover
					s.Committed[p] = max(at.Processed, at.Checkpoint.Input.ReadUntil())
				}
				continue
			}
			s.Cut[p] = served[i].Offset
			s.Targets[p] = served[i].Offset
			if isPastCut(position.Cut, p, at.Checkpoint) {
				return s, &AheadError{App: f.app, Partition: p}
			}
		}
	}
	return s, nil
}

// isPastCut reports whether a rebuild's checkpoint shows that it has followed a later cut than the current one.
func isPastCut(current *task.Cut, p client.Partition, saved checkpoint.Checkpoint) bool {
	if current.HeadStarts[p.Topic] != nil { // with a head start, offsets may rightly be past the cut, so compare steps instead
		return saved.Input.Step.Cut > current.Step.Cut
	}
	last := saved.Provenance.Last
	return last.Fingerprint != 0 && last.Offset >= current.ReadUntil(p.Topic, p.Partition)
}

// AheadError means that the serving app's offsets were moved back after the rebuild had followed them.
type AheadError struct {
	App       string
	Partition client.Partition
}

func (e *AheadError) Error() string {
	return fmt.Sprintf("the app's offset in %s has moved back behind the rebuild: run `leat app reset %s` to start the rebuild over", e.Partition, e.App)
}
