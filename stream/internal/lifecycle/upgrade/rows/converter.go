package rows

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/statekey"
	"github.com/leatlog/leat/state"
)

// Layout names the old layout of a store's rows.
type Layout string

// The layouts.
const (
	// Unchanged rows are copied.
	Unchanged Layout = ""
	// Clocked is for windows, sessions, stream joins, rankings and versioned tables. Only their clock row has changed:
	//
	//	| time | commit | time in the previous clock row |
	Clocked Layout = "clocked"
	// Sliced is like Clocked, but today's operator keeps slices of time, and the old one had a row for each window.
	Sliced Layout = "sliced"
	// Distinct is like Clocked, with a commit after each row's timestamp. A row for the window -2 had the last commit.
	Distinct Layout = "distinct"
	// Suppressed had a clock row under the key 0, two kinds of rows that only served as an index, and the updates:
	//
	//	| 1 (1) | key |  ->  | due | timestamp | 1 if null, plus 2 if sent (1) | commit | value |
	Suppressed Layout = "suppressed"
	// Calls had each waiting record under its sequence number. The commit is the one in which the record left, or 0.
	//
	//	| commit | stream time | wall time | watermark | timestamp | key, value and headers |
	Calls Layout = "calls"
	// FirstCalls is like Calls in afc7905, which stored neither the watermark nor a stamp among the headers.
	FirstCalls Layout = "first calls"
	// FirstQueues is for a waiting join in afc7905. Its rows are those of FirstCalls.
	FirstQueues Layout = "first queues"
	// Timers has today's rows. But a timer that had fired stayed until the next commit:
	//
	//	| 'f' (1) | commit | due | key |  ->  the timer's row
	Timers Layout = "timers"
	// Scheduled is for delays and waiting joins. It is like Timers, but the rows under 't' are those of Calls.
	Scheduled Layout = "scheduled"
)

// Store describes the store to convert.
type Store struct {
	Layout Layout     `json:"layout,omitempty"`
	Kind   state.Kind `json:"kind,omitempty"`
	// Windows is nil if the operator has none. RetentionMS is how long today's store keeps them.
	Windows     *plan.Windows `json:"windows,omitempty"`
	RetentionMS int64         `json:"retention_ms,omitempty"`
}

// Task is what a store's task had committed.
type Task struct{ StreamTime, Commits int64 }

// hasCompleted reports whether the commit in a row counts. The nth commit is written as -1-n. 1363a66 wrote its stream time.
func (t Task) hasCompleted(commit int64) bool {
	if commit >= plan.NoTime {
		return commit <= t.StreamTime
	}
	return -1-commit <= t.Commits
}

// Row is a changelog record, with the key that it has in the store. A nil Value is a tombstone.
type Row struct {
	Key, Value []byte
	Timestamp  int64
	// InIndex is set if the row belongs in the store's index.
	InIndex bool
}

// ErrLayout means that the old release can't have written a row.
var ErrLayout = errors.New("one of its rows has an unknown layout")

// ErrUncommitted means that a process without transactions was killed while timers were firing.
var ErrUncommitted = errors.New("some of its records were released in a commit that was never completed, so their results may be missing")

// Converter converts one partition of a store.
type Converter struct {
	store Store
	task  Task
	write func(Row) error
	// clock is the operator's event time, or plan.NoTime.
	clock int64
	// live has the rows that can only be converted together, by their old keys. pruned is its size after the last pruning.
	live   map[string][]byte
	pruned int
}

// New returns a Converter that passes the new rows to write, which must not keep their bytes.
func New(s Store, t Task, write func(Row) error) *Converter {
	return &Converter{store: s, task: t, write: write, clock: plan.NoTime, live: map[string][]byte{}}
}

// Add converts the partition's next record. It doesn't keep the row's bytes.
func (c *Converter) Add(r Row) error {
	switch c.store.Layout {
	case Unchanged:
		return c.write(r)
	case Clocked, Sliced, Distinct:
		return c.addClocked(r)
	case Suppressed:
		return c.addSuppressed(r)
	case Calls, FirstCalls:
		return c.addWaiting(r)
	case FirstQueues:
		return c.addQueued(r)
	case Timers, Scheduled:
		return c.addScheduled(r)
	}
	return fmt.Errorf("%w: %.50q", ErrLayout, c.store.Layout)
}

// Finish writes the remaining rows after the partition's last record.
func (c *Converter) Finish() error {
	switch c.store.Layout {
	case Sliced:
		if err := c.finishSlices(); err != nil {
			return err
		}
		return c.writeClock()
	case Clocked, Distinct:
		return c.writeClock()
	case FirstQueues:
		return c.finishQueues()
	case Timers, Scheduled:
		if len(c.live) > 0 {
			return ErrUncommitted
		}
	}
	return nil
}

// Clock returns the event time up to which the operator has emitted its results, or plan.NoTime.
func (c *Converter) Clock() int64 { return c.clock }

// keep records a row in c.live.
func (c *Converter) keep(key, value []byte) {
	if value == nil {
		delete(c.live, string(key))
		return
	}
	c.live[string(key)] = append([]byte{}, value...)
}

const numberSize = statekey.TimestampSize

// numberAt returns the nth number in b.
func numberAt(b []byte, n int) int64 { return int64(binary.BigEndian.Uint64(b[n*numberSize:])) }

func appendNumbers(dst []byte, numbers ...int64) []byte {
	for _, n := range numbers {
		dst = binary.BigEndian.AppendUint64(dst, uint64(n))
	}
	return dst
}
