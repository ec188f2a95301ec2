package run

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/leatlog/leat/internal/app/plan"
	"github.com/leatlog/leat/state"
	"github.com/leatlog/leat/topology/internal/graph"
)

// A schedule keeps entries until their time has come. Timers and Delay are built on it.
//
// There can be many more entries than fit into memory, for example one for each open order of the last month. So they are
// rows of a store, ordered by time, and memory has only the keys of the first few thousand. Setting a timer for next week
// then costs a write and no memory. Flink keeps its timers in RocksDB in the same way.
//
// An entry of event time fires when the watermark has passed it, or before the first record with a later stamp, whichever
// comes first. In an ordered task both come to the same place among the records, so results do not depend on timing.
//
// Without transactions, a crash during a commit can leave the deletion of an entry in the changelog, although its results
// were never written. So an entry that fires is moved aside, and deleted only in a later commit. A task that starts puts
// back the entries of a commit that was not completed.
//
//	pending:  | 't' | time (8) | id |                 -> the row of the owner
//	fired:    | 'f' | commit (8) | time (8) | id |    -> the same row
//
// Numbers are big-endian. Times are in milliseconds since the Unix epoch, and commit is plan.Context.Commits. The owner can
// keep rows with other first bytes in the store.
type schedule struct {
	i         *Instance
	operator  string
	storeName string
	store     state.Store
	ctx       plan.CallContext
	wall      bool
	// fire runs an entry. putBack adds one again after a crash.
	fire, putBack func(due int64, id, row []byte) error

	// head has the key of each pending row before bound. It can also have keys of removed rows, and duplicates.
	head  MinHeap[pendingKey]
	bound pendingKey
	// firedIn is the first commit that may have fired rows in the store, or math.MaxInt64.
	firedIn   int64
	watermark int64
}

const (
	pendingPrefix = 't'
	firedPrefix   = 'f'
	// afterPending is the bound of a head that has all rows.
	afterPending = pendingKey(pendingPrefix + 1)
	// headKeys is the number of keys that a schedule loads at once. It keeps at most twice as many.
	headKeys = 4096
)

// pendingKey is the key of a pending row.
type pendingKey string

func (k pendingKey) Before(other pendingKey) bool { return k < other }

func (k pendingKey) due() int64 { return int64(binary.BigEndian.Uint64([]byte(k[1:9]))) }

func keyOfPending(due int64, id []byte) []byte {
	return append(binary.BigEndian.AppendUint64([]byte{pendingPrefix}, uint64(due)), id...)
}

func keyOfCommit(commit int64) []byte {
	return binary.BigEndian.AppendUint64([]byte{firedPrefix}, uint64(commit))
}

func newSchedule(i *Instance, n *graph.Node, wall bool) *schedule {
	s := &schedule{
		i: i, operator: n.Name, storeName: n.Store.Name, store: i.Ctx.Store(n.Store.Name), ctx: i.Ctx.(plan.CallContext), wall: wall,
		bound: pendingKey(pendingPrefix), firedIn: math.MaxInt64, watermark: plan.NoTime,
	}
	s.putBack = s.add
	i.Stateful = append(i.Stateful, s)
	return s
}

func (s *schedule) broken(err error) error { return Broken(s.i, s.operator, err) }

// put writes a row of the store, or deletes it if row is nil.
func (s *schedule) put(key, row []byte) error {
	s.ctx.Changed()
	return s.broken(s.store.Put(key, row, s.ctx.WallTime()))
}

// earliest returns the time for an entry that is added now. One in the past fires as soon as possible.
func (s *schedule) earliest(at int64) int64 {
	if s.wall {
		return max(at, s.ctx.WallTime())
	}
	return max(at, s.i.Stamp.Time)
}

// checkSize returns an error if a row is too large for the changelog.
func (s *schedule) checkSize(row []byte) error {
	if len(row) >= largeRow {
		if size, limit := s.ctx.RowSize(s.storeName, row); limit > 0 && size > limit {
			return fmt.Errorf("the value has %d bytes, but the changelog of %q accepts %d: make it smaller", size, s.storeName, limit)
		}
	}
	return nil
}

// add adds an entry. row must not be nil.
func (s *schedule) add(due int64, id, row []byte) error {
	key := keyOfPending(due, id)
	if pendingKey(key) < s.bound {
		s.head.Push(pendingKey(key))
	}
	if len(s.head) > 2*headKeys {
		slices.Sort(s.head) // a sorted list is a heap
		if s.head = slices.Compact(s.head); len(s.head) > headKeys {
			s.bound, s.head = s.head[headKeys], slices.Delete(s.head, headKeys, len(s.head))
		}
	}
	s.arm(due)
	return s.put(key, row)
}

// remove removes an entry.
func (s *schedule) remove(due int64, id []byte) error { return s.put(keyOfPending(due, id), nil) }

// arm makes sure that the schedule runs when an entry is due.
func (s *schedule) arm(due int64) {
	if s.wall {
		s.ctx.WakeAt(due)
	} else {
		s.i.SetAlarm(due + 1)
	}
}

// next returns a time that is not after the first entry, or math.MaxInt64 if there is none.
func (s *schedule) next() (int64, error) {
	if len(s.head) == 0 && s.bound != afterPending {
		head, bound := s.head, afterPending
		err := s.store.Scan([]byte(s.bound), []byte(afterPending), false, func(key, _ []byte) bool {
			if len(head) == headKeys {
				bound = pendingKey(key)
				return false
			}
			head = append(head, pendingKey(key))
			return true
		})
		if err != nil {
			return 0, s.broken(err)
		}
		s.head, s.bound = head, bound
	}
	if len(s.head) == 0 {
		return math.MaxInt64, nil
	}
	return s.head[0].due(), nil
}

// fireBefore fires the entries before a time, in order. If it may yield, it stops when the task has something else to do,
// and continues at the next punctuation.
func (s *schedule) fireBefore(limit int64, mayYield bool) error {
	i := s.i
	stamp, record := i.Stamp, i.record
	defer func() { i.Stamp, i.record = stamp, record }()
	i.record = nil // errors do not belong to it
	for first := true; ; first = false {
		due, err := s.next()
		switch {
		case err != nil || due == math.MaxInt64:
			return err
		case due >= limit:
			s.arm(due)
			return nil
		case mayYield && !first && s.ctx.Interrupted():
			s.arm(due)
			s.ctx.WakeAt(0)
			return nil
		}
		if err := s.fireRow([]byte(s.head.Pop()), due); err != nil {
			return err
		}
	}
}

// fireRow fires the entry with this key, unless it was removed.
func (s *schedule) fireRow(key []byte, due int64) error {
	row, found, err := s.store.Get(nil, key)
	if err != nil || !found {
		return s.broken(err)
	}
	commit := s.ctx.Commits()
	s.firedIn = min(s.firedIn, commit)
	if err := s.put(append(keyOfCommit(commit), key[1:]...), row); err != nil {
		return err
	}
	if err := s.put(key, nil); err != nil {
		return err
	}
	if s.i.Stamp = s.i.Created(due); s.wall {
		s.i.Stamp.Time = s.i.Time()
	}
	return s.fire(due, key[9:], row)
}

// Open puts back the entries that have fired in a commit that was not completed.
func (s *schedule) Open() error {
	var keys, rows [][]byte
	err := s.store.Scan(keyOfCommit(s.ctx.Commits()), []byte{firedPrefix + 1}, false, func(key, row []byte) bool {
		keys, rows = append(keys, bytes.Clone(key)), append(rows, bytes.Clone(row))
		return true
	})
	if err != nil {
		return s.broken(err)
	}
	for j, key := range slices.Backward(keys) { // of two entries for one timer, the earlier one has set the other
		if err := s.putBack(int64(binary.BigEndian.Uint64(key[9:])), key[17:], rows[j]); err != nil {
			return err
		}
		if err := s.put(key, nil); err != nil {
			return err
		}
	}
	s.firedIn = 0
	return s.fireBefore(math.MinInt64, false) // only arms it
}

// Punctuate fires the entries that are due.
func (s *schedule) Punctuate() error {
	if s.wall {
		return s.fireBefore(s.ctx.WallTime()+1, true)
	}
	return s.fireBefore(s.watermark, true)
}

// Ring implements [Alarmed].
func (s *schedule) Ring() error {
	if s.wall {
		return nil
	}
	return s.fireBefore(s.i.Stamp.Time, false)
}

// Flush deletes the entries that have fired in earlier commits.
func (s *schedule) Flush() error {
	commit := s.ctx.Commits()
	if s.firedIn >= commit {
		return nil
	}
	var keys []string
	err := s.store.Scan(keyOfCommit(s.firedIn), keyOfCommit(commit+1), false, func(key, _ []byte) bool {
		keys = append(keys, string(key))
		return true
	})
	s.firedIn = math.MaxInt64
	for _, key := range keys {
		if strings.HasPrefix(key, string(keyOfCommit(commit))) {
			s.firedIn = commit
		} else if err == nil {
			err = s.store.Delete([]byte(key), s.ctx.WallTime())
		}
	}
	return s.broken(err)
}

// Follow implements [Timed].
func (s *schedule) Follow(watermark int64) { s.watermark = watermark }

// Hold implements [Timed]. Results have the time at which their entry fires, so only entries that are overdue hold the
// watermark back.
func (s *schedule) Hold(w plan.Watermark) plan.Watermark {
	if s.wall {
		return w
	}
	due, err := s.next()
	if err != nil { // the next punctuation reports it
		return plan.Watermark{Time: plan.NoTime, Busy: true}
	}
	return plan.Watermark{Time: min(w.Time, due), Busy: w.Busy || due < w.Time}
}
