package rows

import (
	"bytes"
	"math"
	"slices"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/statekey"
	"github.com/leatlog/leat/state"
)

// No old clock record may reach the new changelog, not even a superseded one. Its timestamp is about the event time, and today's
// restore would delete all windows that start before that.

func (c *Converter) clockKey() []byte {
	switch c.store.Kind {
	case state.Session:
		return statekey.SessionKey(nil, -1, -1, nil)
	case state.Versioned:
		return statekey.VersionClockKey()
	}
	return statekey.WindowKey(nil, -1, nil)
}

func (c *Converter) addClocked(r Row) error {
	if bytes.Equal(r.Key, c.clockKey()) {
		return c.readClock(r.Value)
	}
	switch c.store.Layout {
	case Sliced:
		return c.addWindow(r)
	case Distinct:
		return c.addDistinct(r)
	}
	return c.write(r)
}

func (c *Converter) readClock(row []byte) error {
	switch {
	case row == nil:
		c.clock = plan.NoTime
	case len(row) != 3*numberSize:
		return ErrLayout
	case c.task.hasCompleted(numberAt(row, 1)):
		c.clock = numberAt(row, 0)
	default:
		c.clock = numberAt(row, 2)
	}
	return nil
}

// writeClock writes today's clock row. It sets no cutoff, so the operator derives one from its retention.
func (c *Converter) writeClock() error {
	if c.clock < 0 {
		return nil
	}
	row := statekey.ClockRow{Actual: c.clock, Closed: c.clock, Cutoff: plan.NoTime}
	if w := c.store.Windows; w != nil {
		row.Closed -= w.GraceMS
	}
	return c.write(Row{Key: c.clockKey(), Value: row.Encode()})
}

func (c *Converter) addDistinct(r Row) error {
	start, _, ok := statekey.SplitWindowKey(r.Key)
	switch {
	case ok && start < 0:
		return nil
	case r.Value == nil:
	case !ok || len(r.Value) != 2*numberSize:
		return ErrLayout
	case c.task.hasCompleted(numberAt(r.Value, 1)):
		r.Value = r.Value[:numberSize]
	default:
		r.Value = nil
	}
	return c.write(r)
}

// The first byte of a key in an old suppressing store, and in today's.
const (
	oldClockRow  = 0
	oldUpdateRow = 1
	updateRow    = 0
)

func (c *Converter) addSuppressed(r Row) error {
	const flagsAt, valueAt = 2 * numberSize, 3*numberSize + 1
	const isNull, isSent = 1, 2
	switch {
	case len(r.Key) == 0:
		return ErrLayout
	case r.Key[0] == oldClockRow:
		return c.readClock(r.Value)
	case r.Key[0] != oldUpdateRow:
		return nil
	case r.Value == nil:
	case len(r.Value) < valueAt:
		return ErrLayout
	case r.Value[flagsAt]&isSent != 0 && c.task.hasCompleted(numberAt(r.Value[flagsAt+1:], 0)):
		r.Value = nil
	default:
		r.Value = slices.Concat(r.Value[:flagsAt], []byte{r.Value[flagsAt] & isNull}, r.Value[valueAt:])
	}
	r.Key = append([]byte{updateRow}, r.Key[1:]...)
	return c.write(r)
}

// HeldUpdates follows the rows that a Converter writes for the layout [Suppressed]. It has the due time of each key's update.
type HeldUpdates map[string]int64

// Add applies a row.
func (h HeldUpdates) Add(r Row) error {
	delete(h, string(r.Key))
	if r.Value != nil {
		h[string(r.Key)] = numberAt(r.Value, 0)
	}
	return nil
}

// FirstDue returns the earliest due time, or math.MaxInt64.
func (h HeldUpdates) FirstDue() int64 {
	first := int64(math.MaxInt64)
	for _, due := range h {
		first = min(first, due)
	}
	return first
}
