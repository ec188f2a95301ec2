package run

import (
	"slices"

	"github.com/leatlog/leat/internal/app/plan"
)

// This file runs the work that is due at a time, such as timers. A million timers can be due at once, and one transaction
// for all of them would fill the memory and time out. So this work yields to a commit after any entry, as records do.

// Alarmed is an operator with entries that are due at exact event times. They fire before the first record whose stamp
// reaches their time. Punctuate is not exact enough for results that must be the same in each run, because the number of
// records between two calls depends on timing.
type Alarmed interface {
	// Due returns the time of the first entry, or math.MaxInt64 if there is none.
	Due() (int64, error)
	// Fire runs and removes that entry.
	Fire() error
}

// alarms is the part of an [Instance] that knows what is due.
type alarms struct {
	// alarmed is in the order of records.
	alarmed []Alarmed
	// No entry is due before alarm. rung is the time of the last entry that has fired before a record.
	alarm, rung int64
	// unfinishedSince is the wall time since which work has waited that is due, or 0. yielded is set if the last
	// punctuation has left any.
	unfinishedSince int64
	yielded         bool
}

// AddAlarmed adds an operator while it is compiled.
func (i *Instance) AddAlarmed(a Alarmed) {
	i.alarmed = slices.Insert(i.alarmed, 0, a)
	i.SetAlarm(0) // its store may have entries
}

// SetAlarm announces a new entry of an [Alarmed] operator.
func (i *Instance) SetAlarm(time int64) { i.alarm = min(i.alarm, time) }

// earliest returns the operator whose entry is due first, and its time. The earlier operator wins a tie.
func earliest(operators []Alarmed) (first Alarmed, time int64, err error) {
	time = never
	for _, a := range operators {
		due, err := a.Due()
		if err != nil {
			return nil, 0, err
		}
		if due < time {
			first, time = a, due
		}
	}
	return first, time, nil
}

// fireFirst fires the earliest entry of some operators, and reports whether one was due at a time.
func (i *Instance) fireFirst(operators []Alarmed, time int64) (bool, error) {
	first, due, err := earliest(operators)
	if err != nil || due > time {
		return false, err
	}
	return true, i.fire(first)
}

func (i *Instance) fire(a Alarmed) error {
	stamp, record, again := i.Stamp, i.record, i.again
	i.record, i.again = nil, nil // neither errors nor results belong to the current record
	err := a.Fire()
	i.Stamp, i.record, i.again = stamp, record, again
	return err
}

// ringBefore fires the entries that come before a record, in the order of their times. It reports whether all have fired.
// Otherwise the task has been interrupted, and must offer the record again. Nothing has seen the record or its time by then.
func (i *Instance) ringBefore(r *plan.Record, eventTime int64) (done bool, err error) {
	time := i.Ctx.Approach(r, eventTime)
	for fired := false; i.alarm <= time; fired = true {
		first, due, err := earliest(i.alarmed)
		if err != nil {
			return false, err
		}
		if i.alarm = due; due > time {
			break
		}
		if fired && i.Ctx.Interrupted() {
			return false, nil
		}
		i.rung = max(i.rung, due)
		if err := i.fire(first); err != nil {
			return false, err
		}
	}
	return true, nil
}

// WorkOff calls step until it reports that nothing was due. If the task is interrupted first, the next punctuation follows
// at once, so the operator must call WorkOff from Punctuate.
func (i *Instance) WorkOff(step func() (worked bool, err error)) error {
	for {
		if worked, err := step(); !worked || err != nil {
			return err
		}
		if i.Ctx.Interrupted() {
			i.continueLater()
			return nil
		}
	}
}

// continueLater notes that work is left which is due.
func (i *Instance) continueLater() {
	if i.yielded = true; i.unfinishedSince == 0 {
		i.unfinishedSince = max(1, i.Ctx.WallTime())
	}
	i.Ctx.(plan.CallContext).WakeAt(0)
}

// Punctuate implements plan.Processor.
func (i *Instance) Punctuate() error {
	i.yielded = false
	err := i.advance(Stateful.Punctuate)
	if !i.yielded && i.unfinishedSince != 0 {
		i.unfinishedSince = 0
		i.Ctx.Changed() // the note of the last commit says otherwise
	}
	return err
}

// Flush implements plan.Processor. Unfinished work counts like a call without a result, so that neither other tasks nor
// --until-end take the input for processed.
func (i *Instance) Flush() error {
	i.Unflushed = 0
	err := i.advance(Stateful.Flush)
	for n := 0; n < len(i.combiners) && err == nil; n++ {
		err = i.combiners[n].flush()
	}
	i.endStreaks()
	if i.unfinishedSince != 0 {
		i.Ctx.(plan.CallContext).Calling(i.unfinishedSince)
	}
	return err
}
