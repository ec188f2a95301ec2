// Package rebuild coordinates a rebuild, which recomputes stores for a new version while the previous version keeps
// serving.
//
// A rebuild is an ordinary app with its own ID, consumer group and topics. The one difference is that it reads only
// up to the offsets that the serving app has committed. Those offsets are called the cut. When the serving app is held,
// both have therefore processed the same input, and the new version can adopt the rebuilt stores.
//
// Package cut makes the decisions, and docs/contributing/decisions/rebuilds.md describes the whole mechanism.
package rebuild

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/engine/checkpoint"
	"github.com/leatlog/leat/stream/internal/engine/progress"
	"github.com/leatlog/leat/stream/internal/engine/task"
	"github.com/leatlog/leat/stream/internal/lifecycle/cut"
	"github.com/leatlog/leat/stream/internal/lifecycle/deploy"
	"github.com/leatlog/leat/stream/internal/lifecycle/plantopic"
	"github.com/leatlog/leat/stream/internal/lifecycle/transition"
	"github.com/leatlog/leat/stream/internal/manifest"
)

// ErrOver means that a program with different stores or topics has replaced the serving one, so there is nothing left
// to follow. Usually, that program has adopted the rebuilt stores.
var ErrOver = errors.New("the program that the rebuild follows has been replaced")

// ErrRewound means that the serving app's offsets were moved back after the rebuild had followed them.
var ErrRewound = errors.New("the app's offset has moved back behind the rebuild")

// Config configures a [Follower].
type Config struct {
	Client *client.Client
	// Lifecycle has the serving app's record.
	Lifecycle transition.Log
	// Serving is the manifest of the program that the rebuild follows.
	Serving *manifest.Manifest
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
	reading *semaphore.Weighted
	// record is the serving app's record as checkServing last found it.
	record atomic.Pointer[transition.Record]
}

// Offsets maps partitions to offsets.
type Offsets map[client.Partition]int64

// New returns a follower that has no cut until the first [Follower.Poll].
func New(cfg Config) *Follower {
	f := &Follower{cfg: cfg, app: plan.RebuildApp(cfg.Serving.App, cfg.Rebuild.ID), reading: semaphore.NewWeighted(1)}
	f.record.Store(&transition.Record{})
	f.rebuild = cut.New(cfg.Serving, cfg.Rebuild, cfg.Plan, cfg.IdleTimeout)
	return f
}

// App returns the rebuild's app ID.
func (f *Follower) App() string { return f.app }

// Stages returns [cut.Rebuild.Stages].
func (f *Follower) Stages() [][]string { return f.rebuild.Stages() }

// Rebuild returns the rebuild's description.
func (f *Follower) Rebuild() *deploy.Rebuild { return f.cfg.Rebuild }

// Cut implements [task.Config.Cut].
func (f *Follower) Cut() *task.Cut {
	if position := f.position.Load(); position != nil {
		return position.Cut
	}
	return nil
}

// FirstOffset returns the offset before which the rebuild needs no records of an input partition.
func (f *Follower) FirstOffset(p client.Partition) int64 {
	return f.rebuild.FirstOffset(p.Topic, p.Partition)
}

// FirstCheckpoint returns the checkpoint with which the rebuild starts at an offset of an input partition.
func (f *Follower) FirstCheckpoint(ctx context.Context, p client.Partition, offset int64) (checkpoint.Checkpoint, error) {
	position := f.position.Load()
	if position == nil {
		var err error
		if position, _, err = f.advance(ctx); err != nil {
			return checkpoint.Checkpoint{}, err
		}
	}
	return position.FirstCheckpoint(p.Topic, p.Partition, offset), nil
}

// Retrace returns the split with which the rebuild starts in a retraced input, see [checkpoint.Split.Retrace]. Call it
// after FirstCheckpoint.
func (f *Follower) Retrace(p client.Partition, starts []int64) (checkpoint.Split, error) {
	served := f.Cut().Inputs[p.Topic][p.Partition].Checkpoint.Input.Split
	if len(served.Past) == 0 {
		return served, fmt.Errorf("the app has begun to sort topic %s, so the rebuild can't read it as planned: start the process again", p.Topic)
	}
	return served.Retrace(p.Partition, starts, slices.Contains(f.cfg.Rebuild.LoadFirst, p.Topic)), nil
}

// EndsOfNewInputs returns how far the inputs that the serving program doesn't read can be read now.
func (f *Follower) EndsOfNewInputs(ctx context.Context) (plan.Offsets, error) {
	return plantopic.ListOffsets(ctx, f.cfg.Client, f.cfg.Rebuild.NewInputs, client.LatestOffset)
}

// advance reads the cut, and gives the rebuild's tasks their next step. It also returns the rebuild's snapshot.
func (f *Follower) advance(ctx context.Context) (*cut.Position, *progress.Snapshot, error) {
	if err := f.reading.Acquire(ctx, 1); err != nil {
		return nil, nil, err
	}
	defer f.reading.Release(1)
	if err := f.checkServing(ctx); err != nil {
		return nil, nil, err
	}
	before := f.record.Load()
	// Read the rebuild's offsets before the serving app's. In the opposite order, the rebuild could appear to be past the
	// cut, which would look as if the serving app had been rewound.
	own, err := f.ownSnapshot(ctx)
	if err != nil {
		return nil, nil, err
	}
	served, err := f.servingSnapshot(ctx)
	if err != nil {
		return nil, nil, err
	}
	// Check the manifest again. If it is still unchanged, the offsets above came from the serving program and not from its
	// successor.
	if err := f.checkServing(ctx); err != nil {
		return nil, nil, err
	}
	isSealed := before.Operation.Phase == transition.Sealed && before.Operation.Rebuild == f.app
	isFinal := isSealed && f.record.Load().Revision == before.Revision
	var missed plan.Offsets
	if isFinal {
		missed = before.Operation.Targets
	}
	position := f.rebuild.At(own, served, isFinal, missed)
	f.position.Store(position)
	return position, own, nil
}

// mayFinish reports whether the rebuild may finish at the cut that was read last.
func (f *Follower) mayFinish() bool {
	last := f.Cut()
	return last != nil && last.Drained
}

// ownSnapshot reads the rebuild's offsets.
//
// Resting tasks don't commit past transaction markers, so a finishing rebuild must inspect its topics to find them empty.
// That can wait for an open transaction in each topic. Doing so at other times would hold up the cut, and the tasks with it.
func (f *Follower) ownSnapshot(ctx context.Context) (*progress.Snapshot, error) {
	topics, places := f.rebuild.InternalTopics()
	s, err := plantopic.ReadSnapshot(ctx, f.cfg.Client, f.app, plantopic.Query{Ends: topics}, time.Now)
	if err != nil || !f.mayFinish() {
		return s, err
	}
	return plantopic.InspectPlaces(ctx, f.cfg.Client, s, places), nil
}

// servingSnapshot reads the serving app's offsets. It needs no inspection: a running app commits past its markers, and a
// held app's cut is final either way.
func (f *Follower) servingSnapshot(ctx context.Context) (*progress.Snapshot, error) {
	topics, _ := f.rebuild.ServingTopics()
	q := plantopic.Query{Ends: topics, Lag: slices.Concat(f.cfg.Rebuild.LoadToEnd, f.cfg.Rebuild.NewInputs)}
	return plantopic.ReadSnapshot(ctx, f.cfg.Client, f.cfg.Serving.App, q, time.Now)
}

// checkServing returns [ErrOver] unless the serving program's structure is still the recorded one.
func (f *Follower) checkServing(ctx context.Context) error {
	r, err := f.cfg.Lifecycle.Read(ctx)
	if err != nil {
		return err
	}
	if !bytes.Equal(r.Manifest, f.record.Load().Manifest) {
		recorded, err := plantopic.ManifestOf(r)
		if err != nil {
			return err
		}
		if deploy.Structure(cmp.Or(recorded, &manifest.Manifest{})) != deploy.Structure(f.cfg.Serving) {
			return ErrOver
		}
	}
	f.record.Store(&r)
	return nil
}

// Phase returns the phase of the serving app's operation, as of the last poll.
func (f *Follower) Phase() transition.Phase { return f.record.Load().Operation.Phase }

// EndAtCut makes the inputs in a rebuild's snapshot appear to end at the cut, so that ordered tasks stop waiting for
// later records. That is only safe once the rebuild may finish; see [task.Cut.Drained]. Until then, EndAtCut returns s
// unchanged and false.
//
// It rereads the cut, because s can include results from another process that has seen a newer cut.
func (f *Follower) EndAtCut(ctx context.Context, s *progress.Snapshot) (*progress.Snapshot, bool) {
	if !f.mayFinish() {
		return s, false
	}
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
	// Readers says where the rebuild's tasks stand in the partitions in which they lag.
	Readers Readers
	// Awaited says where the serving program's tasks stand, in the partitions whose unprocessed records can hold up the rebuild.
	Awaited Readers
	// Complete is set if the rebuilt changelogs hold the results of all records below the cut.
	Complete bool
	// Gap, if not nil, explains why a cutover at this point wouldn't be seamless. See [cut.Position.CheckSeamless].
	Gap error
	// Outcome holds what the app must record when it adopts the rebuild. See [cut.Position.Outcome].
	Outcome deploy.Outcome
}

// Readers maps partitions to the tasks that read them.
type Readers map[client.Partition]Reader

// Reader describes a task's position in a partition. It changes whenever the task processes one of the partition's records.
type Reader struct {
	Offset int64
	// Turn is the task's latest turn if it sorts the partition, because the offset then stays at the oldest waiting record.
	Turn plan.Turn
}

func readerOf(at progress.Partition) Reader {
	r := Reader{Offset: at.Processed}
	if at.Checkpoint.Input.Sorter != nil {
		r.Turn = at.Checkpoint.Task.LatestTurn
	}
	return r
}

// Lag returns how many offsets the rebuild has yet to commit in order to reach its targets.
func (s Status) Lag() (offsets int64) {
	for p, target := range s.Targets {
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
	s.Readers = Readers{}
	s.Awaited = Readers{}
	position.EachAwaited(func(topic string, partition int32, at progress.Partition) {
		s.Awaited[client.Partition{Topic: topic, Partition: partition}] = readerOf(at)
	})
	topics, _ := f.rebuild.InternalTopics()
	for _, topic := range topics {
		served := position.Cut.Inputs[topic]
		for i, at := range own.Topics[topic] {
			p := client.Partition{Topic: topic, Partition: int32(i)}
			s.Committed[p] = at.Processed
			s.Targets[p] = at.End
			s.Readers[p] = readerOf(at)
			if i >= len(served) {
				if f.rebuild.MergesInputs() { // the records in a sorter may have to stay there until the cutover
					s.Committed[p] = max(at.Processed, at.Checkpoint.Input.ReadUntil())
				}
				continue
			}
			s.Cut[p] = served[i].Offset
			s.Targets[p] = served[i].Offset
			if isPastCut(position.Cut, p, at.Checkpoint) {
				return s, fmt.Errorf("%w in %s: run `leat app reset %s` to start the rebuild over", ErrRewound, p, f.app)
			}
		}
	}
	maps.DeleteFunc(s.Readers, func(p client.Partition, _ Reader) bool { return s.Committed[p] >= s.Targets[p] })
	return s, nil
}

// isPastCut reports whether a rebuild's checkpoint shows that it has followed a later cut than the current one.
func isPastCut(current *task.Cut, p client.Partition, saved checkpoint.Checkpoint) bool {
	last := saved.Provenance.Last
	return last.Fingerprint != 0 && last.Offset >= current.ReadUntil(p.Topic, p.Partition)
}
