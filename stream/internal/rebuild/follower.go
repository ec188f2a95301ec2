// Package rebuild ties a rebuild to the app that it runs for.
//
// A rebuild is an ordinary app with its own ID, consumer group and topics. The one difference is that it never reads
// past the offsets that the serving app has committed. Those offsets are called the cut. When the serving app stops, the
// rebuild therefore ends with exactly the records that the app has processed.
//
// docs/contributing/decisions/rebuilds.md describes the whole mechanism.
package rebuild

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/leatlog/leat/internal/engine/checkpoint"
	"github.com/leatlog/leat/internal/engine/deploy"
	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/engine/plantopic"
	"github.com/leatlog/leat/internal/engine/progress"
	"github.com/leatlog/leat/internal/kafka/client"
)

// ErrOver means that the app has recorded a new structure. Usually it has adopted the rebuild.
var ErrOver = errors.New("the program that the rebuild follows has been replaced")

// Config configures a [Follower].
type Config struct {
	Client *client.Client
	// Serving is the manifest of the program that the rebuild follows.
	Serving *deploy.Manifest
	Rebuild *deploy.Rebuild
	// Plan is the rebuild's own plan.
	Plan *plan.Physical
}

// Follower keeps track of the cut, and of how far the rebuild is behind it. It is safe for concurrent use.
type Follower struct {
	cfg Config
	// app is the rebuild's app ID, and repartitions are its own repartition topics.
	app          string
	repartitions []deploy.Place
	cut          atomic.Pointer[cut]

	// reading is held while the cut is read, so that the cut never goes back.
	reading sync.Mutex
	// planRead is the offset up to which the serving app's plan topic has shown no new structure.
	planRead int64
}

// cut holds the serving app's committed input offsets. It is immutable.
type cut struct {
	offsets Offsets
	// drained is set if no records were in flight to the rebuilt stores. The serving app has then processed all records
	// below the offsets in their turn, so the rebuild needn't wait for any record beyond them.
	drained bool
}

// Offsets has an offset for each of some partitions.
type Offsets map[client.Partition]int64

// New returns a follower whose cut is at offset 0 until the first [Follower.Poll].
func New(cfg Config) *Follower {
	f := &Follower{cfg: cfg, app: plan.RebuildApp(cfg.Serving.App, cfg.Rebuild.ID)}
	f.repartitions = deploy.NewManifest(cfg.Plan, f.app, nil).Places()
	f.cut.Store(&cut{})
	return f
}

// App returns the rebuild's app ID.
func (f *Follower) App() string { return f.app }

// FirstCheckpoint returns the checkpoint with which the rebuild starts in an input that has [plan.Source.LoadFirst]. The
// rebuild will load the same records first as the serving app did.
func (f *Follower) FirstCheckpoint(ctx context.Context, p client.Partition) (checkpoint.Checkpoint, error) {
	serving, err := plantopic.ReadOffsets(ctx, f.cfg.Client, f.cfg.Serving.App)
	return serving.Checkpoint(p).ForReplay(), err
}

// advance reads the cut, and lets the rebuild's tasks read up to it.
func (f *Follower) advance(ctx context.Context) (*cut, error) {
	f.reading.Lock()
	defer f.reading.Unlock()
	s, drained, err := f.snapshot(ctx, f.cfg.Serving.App, f.cfg.Rebuild.Repartitions)
	if err != nil {
		return nil, err
	}
	// The manifest is read second. If it is unchanged even now, the next program can't have committed these offsets.
	if err := f.checkServing(ctx); err != nil {
		return nil, err
	}
	c := &cut{offsets: offsetsIn(s, f.cfg.Rebuild.Inputs, committed), drained: drained}
	f.cut.Store(c)
	return c, nil
}

// snapshot reads an app's offsets, and reports whether some of its repartition topics are empty.
func (f *Follower) snapshot(ctx context.Context, app string, repartitions []deploy.Place) (_ *progress.Snapshot, drained bool, err error) {
	query := plantopic.Query{Ends: slices.Concat(f.cfg.Rebuild.Inputs, deploy.TopicsOf(repartitions))}
	s, err := plantopic.ReadSnapshot(ctx, f.cfg.Client, app, query, time.Now)
	if err != nil {
		return nil, false, err
	}
	waiting := plantopic.InspectPlaces(ctx, f.cfg.Client, s, repartitions).Waiting(repartitions)
	return s, len(waiting) == 0, nil
}

// checkServing returns [ErrOver] unless the serving program's structure is still the recorded one.
func (f *Follower) checkServing(ctx context.Context) error {
	app := f.cfg.Serving.App
	manifests, end, err := plantopic.Values(ctx, f.cfg.Client, app, app, f.planRead)
	if err != nil {
		return err
	}
	if len(manifests) > 0 {
		recorded, err := plantopic.Latest(manifests)
		if err != nil {
			return err
		}
		if recorded == nil || recorded.Structure() != f.cfg.Serving.Structure() {
			return ErrOver
		}
	}
	f.planRead = end
	return nil
}

// EndAtCut returns a snapshot of the rebuild in which the inputs end at the cut, and true. If the cut isn't drained, it
// returns the snapshot as it is, and ordered tasks keep waiting for the records beyond the cut.
//
// It reads the cut again, because the snapshot can include the results of another process that had a newer cut.
func (f *Follower) EndAtCut(ctx context.Context, s *progress.Snapshot) (*progress.Snapshot, bool) {
	c, err := f.advance(ctx)
	if err != nil || !c.drained { // Poll reports the error
		return s, false
	}
	return s.Edit(f.cfg.Rebuild.Inputs, func(topic string, i int, p *progress.Partition) {
		end := c.offsets[client.Partition{Topic: topic, Partition: int32(i)}]
		p.End = min(p.End, max(end, p.Committed))
	}), true
}

// Status says how far a rebuild is.
type Status struct {
	// Cut has the serving app's input offsets. Drained is set if the app has no records in flight to the rebuilt stores.
	Cut     Offsets
	Drained bool
	// Targets has the cut, and the ends of the rebuild's own repartition topics. Committed has the rebuild's offsets in
	// the same partitions.
	Targets, Committed Offsets
	// Complete is set if the rebuilt changelogs hold the results of all records below the cut.
	Complete bool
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
	// The rebuild's offsets are read first. So they can only be past the cut if the serving app has gone back.
	own, ownDrained, err := f.snapshot(ctx, f.app, f.repartitions)
	if err != nil {
		return Status{}, err
	}
	c, err := f.advance(ctx)
	if err != nil {
		return Status{}, err
	}
	repartitions := deploy.TopicsOf(f.repartitions)
	s := Status{
		Cut: c.offsets, Drained: c.drained, Complete: ownDrained,
		Targets:   offsetsIn(own, repartitions, func(p progress.Partition) int64 { return p.End }),
		Committed: offsetsIn(own, slices.Concat(f.cfg.Rebuild.Inputs, repartitions), committed),
	}
	for p, end := range c.offsets {
		s.Targets[p] = end
		if int(p.Partition) >= len(own.Topics[p.Topic]) {
			s.Complete = false // the partition has just been added
			continue
		}
		at := own.Topics[p.Topic][p.Partition]
		if last := at.Checkpoint.Provenance.Last; last.Fingerprint != 0 && last.Offset >= end {
			return s, &AheadError{App: f.app, Partition: p}
		}
		s.Complete = s.Complete && !at.Unclaimed && at.Committed >= end
	}
	return s, nil
}

// AheadError means that the serving app's offsets were moved back after the rebuild had followed them.
type AheadError struct {
	App       string
	Partition client.Partition
}

func (e *AheadError) Error() string {
	return fmt.Sprintf("the app's offset in %s has moved back behind the rebuild: run `leat app reset %s` to start the rebuild over", e.Partition, e.App)
}

func committed(p progress.Partition) int64 { return p.Committed }

func offsetsIn(s *progress.Snapshot, topics []string, offset func(progress.Partition) int64) Offsets {
	offsets := Offsets{}
	for _, topic := range topics {
		for i, p := range s.Topics[topic] {
			offsets[client.Partition{Topic: topic, Partition: int32(i)}] = offset(p)
		}
	}
	return offsets
}
