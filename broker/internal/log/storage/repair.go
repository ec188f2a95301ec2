package storage

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"path"
	"slices"

	"github.com/leatlog/leat/broker/internal/log/vfs"
	"github.com/leatlog/leat/internal/kafka/record"
)

// These directories are next to the logs.
const (
	repairingName = "repairing" // has the new log until it replaces the damaged one
	damagedName   = "damaged"   // has the originals, by the time of their repair, and damaged journals
)

// Repaired is the result of [Repair].
type Repaired struct {
	Missing   []Missing      // sorted by offset
	Segments  []*DamageError // full segments that are missing or too short
	Borrowed  int64          // number of records that were taken from copies
	Corrected []string       // damage that cost no records
	Journal   string         // why a damaged journal may have cost records, also after the last known offset
	Original  string         // where the damaged log is now; empty if it was not replaced
}

// Missing is a range of lost offsets. To is exclusive.
type Missing struct {
	From, To int64
	Reason   string
}

// Damaged reports whether there was anything to repair.
func (r *Repaired) Damaged() bool {
	return len(r.Missing)+len(r.Segments)+len(r.Corrected) > 0 || r.Borrowed > 0 || r.Journal != ""
}

// RepairOptions are the options of [Repair].
type RepairOptions struct {
	// Copies are directories of the same partition, from which missing records are taken.
	Copies []string
	// DryRun only finds the damage.
	DryRun bool
	// AcceptLoss allows holes in a log that has other replicas.
	AcceptLoss bool
}

// ErrOthersMayHaveIt says that a log was not repaired, because other replicas may have what it lacks. If it led with
// its holes, consumers would miss these records, and a follower that copied it would lose them.
var ErrOthersMayHaveIt = errors.New("other replicas may have the missing records")

// Repair replaces a damaged log in the data directory root with its valid batches. Batches without
// records fill the holes, as after a compaction, so no offset is used twice. After a crash, the directory
// has either the old or the new log. Repair needs memory for a segment and for what it takes from copies, and
// disk space for the log.
func Repair(env Env, root, name string, options RepairOptions) (result Repaired, err error) {
	if _, _, ok := parseLogDir(name); !ok {
		return result, fmt.Errorf("storage: %q is not a partition: name a directory <topic>-<partition>", name)
	}
	d, err := OpenDirectory(env, root) // this copies the journal to the logs
	if err != nil {
		return result, err
	}
	defer func() { err = errors.Join(err, d.release()) }()
	s, err := openSalvage(&d.env, path.Join(root, name))
	if err != nil {
		return result, err
	}
	id, err := d.readTopicID(name)
	if errors.Is(err, errTopicID) {
		id = [16]byte{}
		result.Corrected = append(result.Corrected, partitionMetadata+", which the broker writes again")
	} else if err != nil {
		return result, err
	}
	transactions, err := s.assess(id, options.Copies, &result)
	if err != nil || options.DryRun || !result.Damaged() {
		return result, err
	}
	// Only logs with other replicas are in this checkpoint.
	if len(result.Missing) > 0 && !options.AcceptLoss && slices.ContainsFunc(d.ReadCommitted(), func(c Committed) bool {
		return fmt.Sprintf("%s-%d", c.Topic, c.Partition) == name
	}) {
		return result, ErrOthersMayHaveIt
	}
	fresh := path.Join(root, repairingName, name)
	err = makeDir(env.FS, fresh)
	if err == nil {
		err = d.writeTopicID(fresh, id)
	}
	if err == nil {
		err = rebuild(env, fresh, s, transactions)
	}
	if err == nil {
		result.Original, err = d.setAside(name)
	}
	return result, errors.Join(err, d.finishRepair())
}

// assess takes what it can from copies, and describes the remaining damage in result. It decides the outcome of the
// transactions that the damage affects.
func (s *salvage) assess(id [16]byte, copies []string, result *Repaired) (*fates, error) {
	for _, dir := range copies {
		holes, err := s.holes()
		if err == nil {
			err = s.borrow(dir, id, holes)
		}
		if err != nil {
			return nil, err
		}
	}
	for _, b := range s.borrowed {
		result.Borrowed += int64(b.Count())
	}
	transactions, err := openFates(s)
	if err != nil {
		return nil, err
	}
	corrected, err := s.walk(func(b record.Batch, _ bool) error { transactions.note(b); return nil }, func(h hole) error {
		result.Missing = append(result.Missing, Missing{h.from, h.to, "damaged or absent"})
		result.Missing = append(result.Missing, transactions.cross(h)...)
		return nil
	})
	if err != nil {
		return nil, err
	}
	if len(s.borrowed) > 0 {
		transactions.endBelow(min(s.removedBelow, s.cleanedTo))
	}
	slices.SortFunc(result.Missing, func(a, b Missing) int { return cmp.Compare(a.From, b.From) })
	result.Segments = s.lost
	result.Corrected = append(corrected, result.Corrected...)
	reason, err := s.log.readIncomplete()
	if reason != nil {
		result.Journal = reason.Error()
	}
	return transactions, err
}

// release closes a directory without open logs. It does not mark it as clean if the logs still need a recovery.
func (d *Directory) release() error {
	if d.clean {
		return d.Close()
	}
	d.remover.close()
	return d.lock.Close()
}

// rebuild appends the valid batches to a new log, which derives its indexes and producers from them.
func rebuild(env Env, dir string, s *salvage, transactions *fates) (err error) {
	cfg := DefaultConfig()
	// segments begin where the old ones did
	cfg.SegmentBytes = maxSegmentBytes
	cfg.SegmentAge = math.MaxInt64
	l, err := Open(env, dir, cfg)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, l.Close()) }()
	if err := l.ResetTo(s.from); err != nil {
		return err
	}
	timestamp := int64(0) // of the last batch, so that a hole does not change retention
	_, err = s.walk(func(b record.Batch, first bool) error {
		if first && l.active().size.Load() > 0 {
			if err := l.roll(l.EndOffset()); err != nil {
				return err
			}
		}
		timestamp = b.MaxTimestamp()
		return l.AppendFollower(transactions.apply(b))
	}, func(h hole) error {
		for from := h.from; from < h.to; from += math.MaxInt32 {
			if err := l.AppendFollower(record.Placeholder(from, min(h.to, from+math.MaxInt32), max(l.LatestEpoch(), 0), timestamp)); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	return l.AdvanceStart(s.start)
}

// setAside moves a log out of its place, durably, and returns its new path.
func (d *Directory) setAside(name string) (string, error) {
	dir := path.Join(d.root, damagedName, d.env.Now().UTC().Format(timeFormat))
	if err := makeDir(d.env.FS, dir); err != nil {
		return "", err
	}
	if err := d.env.FS.Rename(path.Join(d.root, name), path.Join(dir, name)); err != nil {
		return "", err
	}
	return path.Join(dir, name), errors.Join(d.env.FS.SyncDir(dir), d.env.FS.SyncDir(d.root))
}

// finishRepair puts a new log in its place if the original was set aside, which shows that the new one is
// complete. Otherwise it removes the new one.
func (d *Directory) finishRepair() error {
	dir := path.Join(d.root, repairingName)
	names, err := d.env.FS.List(dir)
	if err != nil {
		return err
	}
	for _, name := range names {
		_, err := d.env.FS.Stat(path.Join(d.root, name))
		if errors.Is(err, fs.ErrNotExist) {
			err = d.env.FS.Rename(path.Join(dir, name), path.Join(d.root, name))
		}
		if err != nil {
			return err
		}
	}
	if err := d.env.FS.SyncDir(d.root); err != nil {
		return err
	}
	return d.env.FS.RemoveAll(dir)
}

// readIfExists returns a file of a log, or nothing if it is missing.
func (l *Log) readIfExists(name string) ([]byte, error) {
	data, err := vfs.ReadFile(&l.fs, l.path(name))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	return data, err
}
