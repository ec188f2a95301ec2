package changelog

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"time"

	"github.com/leatlog/leat/internal/kafka/record"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/statekey"
	"github.com/leatlog/leat/state"
)

// Record is a record of a changelog. A nil value is a tombstone.
type Record = record.Record

// Bounds describes the range of a changelog partition.
type Bounds struct {
	// Log identifies the changelog.
	Log state.LogID
	// Start is the first offset, and End the offset after the last committed record.
	Start, End int64
	// Time is when the offsets were looked up, in Unix milliseconds. It is 0 if the caller has no clock.
	Time               int64
	TombstoneRetention record.TombstoneRetention
}

// Reason says where a restore began, and why.
type Reason string

const (
	// FromCheckpoint means that the engine's checkpoint is valid, so only later records are replayed.
	FromCheckpoint Reason = "from its checkpoint"
	// FromStandby means that the store was a standby, and needs only the latest records.
	FromStandby Reason = "from a standby's copy"
	// NoCheckpoint means that the engine has no checkpoint.
	NoCheckpoint Reason = "from the beginning: the store has no checkpoint"
	// BeforeStart means that records after the checkpoint have been deleted from the changelog. They may have included
	// tombstones, so the engine was cleared.
	BeforeStart Reason = "from the beginning: the changelog no longer holds the records after the checkpoint"
	// OtherLog means that the checkpoint refers to a different changelog. Either the topic was re-created, or the store
	// belongs to another app or cluster. The engine was cleared.
	OtherLog Reason = "from the beginning: the checkpoint belongs to another changelog"
	// Restored means that the checkpoint predates the cluster's restore from a backup, so the engine may have had changes
	// that the changelog has lost. The engine was cleared.
	Restored Reason = "from the beginning: the cluster was restored from a backup"
	// TooOld means that compaction may have removed tombstones written after the checkpoint. The engine was cleared.
	TooOld Reason = "from the beginning: the checkpoint is older than the changelog's tombstone retention"
	// AfterEnd means that the checkpoint is past the end of the changelog. Either the changelog lost records, or it was
	// re-created on brokers without topic IDs. The engine was cleared.
	AfterEnd Reason = "from the beginning: the checkpoint is past the end of the changelog"
	// Diverged means that the last record applied to the store is missing from the changelog. Either compaction removed
	// it, or the broker was restored from a backup and reused its offset. The engine was cleared.
	Diverged Reason = "from the beginning: the changelog no longer has the last record of the checkpoint"
)

// errForeignRecord means that a changelog contains a record that does not belong to the store.
var errForeignRecord = errors.New("changelog: the topic has a record that does not belong to the store")

// loadBytes is the batch size for loading restored rows into the engine.
const loadBytes = 256 << 10

// restorer replays a changelog into an engine. Fetch records from r.next on and call Add until Done
// returns true. Then call Finish. Not safe for concurrent use.
type restorer struct {
	spec   state.Spec
	engine state.Engine
	reason Reason
	log    state.LogID
	// asOf is when end was looked up. resumedAsOf is the time in the checkpoint from which the restore began. It is 0
	// if there was none, or once the end is reached.
	asOf, resumedAsOf int64
	// retention is Bounds.TombstoneRetention, unless the store never deletes a row.
	retention record.TombstoneRetention
	// hasAdded is set once Add has applied a record.
	hasAdded bool

	next, end int64
	epoch     int32
	records   int64
	last      state.RecordID

	newest int64 // the latest metadata row timestamp; older windows have expired
	batch  state.Batch
	key    []byte
	strays Strays
}

// newRestorer decides where the restore starts. If the engine's checkpoint can't be used, it clears the engine.
func newRestorer(spec state.Spec, engine state.Engine, bounds Bounds) (*restorer, error) {
	if bounds.Start < 0 || bounds.End < bounds.Start {
		return nil, fmt.Errorf("changelog: restore store %q: the changelog's offsets are %d to %d", spec.Name, bounds.Start, bounds.End)
	}
	r := &restorer{spec: spec, engine: engine, log: bounds.Log, asOf: bounds.Time, end: bounds.End, epoch: -1, newest: -1}
	r.retention = bounds.TombstoneRetention
	if spec.Kind == state.Events {
		r.retention = record.TombstonesForever
	}
	position, found := engine.Position()
	switch {
	case !found:
		r.reason = NoCheckpoint
	case !position.Log.Matches(bounds.Log):
		r.reason = whyNoMatch(position.Log, bounds.Log)
	case position.Offset < bounds.Start:
		r.reason = BeforeStart
	case position.Offset > bounds.End:
		r.reason = AfterEnd
	case position.Offset < bounds.End && r.outlastsTombstones(position.AsOf, bounds.Time):
		r.reason = TooOld
	default:
		r.reason = FromCheckpoint
		r.next = position.Offset
		r.epoch = position.LeaderEpoch
		r.last = position.Last
		if !r.Done() {
			r.resumedAsOf = position.AsOf
		}
	}
	if r.reason != FromCheckpoint {
		r.next = bounds.Start
		// An engine can hold data even if it was never checkpointed.
		if found || engine.Size() > 0 {
			if err := engine.Clear(); err != nil {
				return nil, fmt.Errorf("changelog: restore store %q: clear it: %w", spec.Name, err)
			}
		}
	}
	return r, nil
}

// whyNoMatch explains why a checkpoint's changelog isn't the current one. Only a restore puts a topic's ID on another cluster.
func whyNoMatch(saved, current state.LogID) Reason {
	if saved.Topic == current.Topic && saved.Topic != [16]byte{} {
		return Restored
	}
	return OtherLog
}

// outlastsTombstones reports whether compaction may by now have removed a tombstone that was needed since a given time.
func (r *restorer) outlastsTombstones(since, now int64) bool {
	return r.asOf != 0 && r.retention.MayHaveExpired(time.Duration(now-since)*time.Millisecond)
}

// Done reports whether all records before the end were added. Call Finish next.
func (r *restorer) Done() bool { return r.next >= r.end }

// Add replays committed records, which must be sorted by offset. It skips records outside [r.next, r.end). next is
// the offset that follows the fetch, and epoch is the leader epoch, or -1 if unknown. next can't be derived from the
// last record, because transaction markers or compaction gaps may follow that record.
func (r *restorer) Add(records []Record, next int64, epoch int32) error {
	var last *Record
	for i := range records {
		record := &records[i]
		if record.Offset < r.next || record.Offset >= r.end {
			continue
		}
		if err := r.add(record); err != nil {
			return err
		}
		r.next = record.Offset + 1
		last = record
	}
	if last != nil {
		r.hasAdded = true
		r.last = state.RecordID{Offset: last.Offset, Fingerprint: last.Fingerprint()}
	}
	r.next = max(r.next, min(next, r.end))
	r.epoch = max(r.epoch, epoch)
	if r.Done() {
		r.resumedAsOf = 0
	}
	if r.batch.Bytes() >= loadBytes {
		return r.load()
	}
	return nil
}

func (r *restorer) add(record *Record) error {
	if r.spec.Kind == state.Events {
		return r.addEvent(record)
	}
	var ok bool
	r.key, ok = statekey.StoreKey(r.key[:0], r.spec.Kind, record.Key)
	if !ok {
		return fmt.Errorf("%w: store %q, offset %d: key %x is too short for a %v store: check that nothing else writes to the topic",
			errForeignRecord, r.spec.Name, record.Offset, record.Key, r.spec.Kind)
	}
	r.records++
	if r.spec.Kind.Expires() {
		// Window and session keys start with the time that determines their expiry. A negative time marks an operator's
		// metadata row.
		switch start, _, _ := statekey.SplitWindowKey(r.key); {
		case start < 0:
			r.newest = max(r.newest, record.Timestamp)
		case start < r.expiry():
			return nil
		}
	}
	needsValue := record.Value != nil && r.spec.Kind.Expires() // a window's value can decide its key in an output
	switch {
	case r.spec.ValueFormat == plan.FormerKeys && !needsValue: // such a store lists every key that a table has had, even a deleted one
		r.batch.Put(r.key, append(binary.BigEndian.AppendUint64(nil, uint64(record.Timestamp)), plan.FormerKeys...))
	case record.Value == nil:
		r.batch.Delete(r.key)
	default:
		r.batch.Put(r.key, record.Value)
	}
	return nil
}

// expiry returns the time before which windows and sessions have expired. Operators record this time in the
// timestamps of their metadata rows.
//
// It can't be computed from the current retention, because the program that wrote the rows may have used a longer
// grace period, leaving older windows open. Nor can it be inferred from the newest window, because one input
// partition can be hours ahead of the others during a backlog.
func (r *restorer) expiry() int64 { return max(0, r.newest) }

func (r *restorer) load() error {
	if r.batch.Len() == 0 {
		return nil
	}
	if err := r.engine.Load(&r.batch); err != nil {
		return fmt.Errorf("changelog: restore store %q at offset %d: %w", r.spec.Name, r.next, err)
	}
	r.batch.Reset()
	return nil
}

// Finish makes the restored state readable and durable, with a checkpoint at r.next. More records may be added afterward.
func (r *restorer) Finish(ctx context.Context) error {
	if err := r.load(); err != nil {
		return err
	}
	if err := r.engine.FinishLoad(ctx); err != nil {
		return fmt.Errorf("changelog: restore store %q: %w", r.spec.Name, err)
	}
	if bound := r.expiry(); r.spec.Kind.Expires() && bound > 0 {
		r.batch.DeleteBefore(statekey.WindowKey(nil, bound, nil))
		if err := r.load(); err != nil {
			return err
		}
	}
	position := state.Position{Log: r.log, Offset: r.next, LeaderEpoch: r.epoch, AsOf: r.tombstonesSince(), Last: r.last}
	if err := r.engine.Checkpoint(position); err != nil {
		return fmt.Errorf("changelog: restore store %q: checkpoint at offset %d: %w", r.spec.Name, r.next, err)
	}
	return nil
}

// tombstonesSince returns the time from which a checkpoint counts the changelog's tombstone retention.
//
// Suppose that a restore reads a row on Monday, and is interrupted before the row's tombstone. Compaction hadn't removed the
// row yet, so the tombstone's retention begins on Monday at the earliest. Resuming and interrupting the restore on Tuesday
// doesn't extend that deadline.
func (r *restorer) tombstonesSince() int64 { return cmp.Or(r.resumedAsOf, r.asOf) }
