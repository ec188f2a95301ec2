package run

import (
	"errors"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/topology/internal/graph"
)

// Resender sends one window at a time to a keyed output again.
//
// The user's functions decide which of the output's rows belong to a window, and a Map drops tombstones. So the store
// emits a window several times, and the Resender tells the sink what to do with the records that arrive:
//
//  1. In a first pass over all windows, [Resender.Survey] only notes their rows. See survey.go.
//  2. In the second pass, the store emits a window's value, which the sink writes.
//  3. [Resender.Retract] then emits the window's previous value, and deletes the rows that step 2 hasn't replaced.
type Resender struct {
	plan.Resend
	// LacksWindows is set if some windows have expired, or aren't corrected.
	LacksWindows bool
	// AreSameWindow reports whether two of the store's keys have stood for the same window.
	AreSameWindow func(a, b []byte) bool
	i             *Instance
	step          resendStep
	// survey is nil if the correction needs none.
	survey *survey
	// window is the current window's key in the store. written holds its rows, by their keys in the output.
	window  []byte
	written map[string]bool
	// arrived is set once a retraction has reached the sink, and failure if the sink has an error that must stop the task.
	arrived bool
	failure error
	warned  map[error]bool
}

type resendStep uint8

const (
	writing resendStep = iota
	surveyingPrevious
	surveyingCurrent
	retracting
)

// WindowSource is a [RowSource] that can keep closed windows.
type WindowSource interface {
	// Resend is like EmitRows. If previous isn't nil, it also retracts the rows of that store.
	Resend(r *Resender, previous plan.Store, from []byte, stop func(key []byte) bool) error
}

var (
	errSharedRow = errors.New("past windows aren't corrected, because several windows share one of the output's rows, and the correction won't be " +
		"tried again: include the window in the key and raise that operator's Version, or save space by giving the aggregation the option DiscardClosed")
	errUnknownRow = errors.New("the output may keep rows that the program no longer computes, because they could belong to expired windows: " +
		"if the key includes the window, raise the output's Version with FromRetained")
	errNoDeletes = errors.New("the output may keep rows that the program no longer computes, because its target can't delete rows: delete them by hand")
)

func (i *Instance) resendWindows(table WindowSource, b *plan.Backfill, from []byte, stop func([]byte) bool) error {
	var previous plan.Store
	if b.Previous != nil {
		previous = i.Ctx.Store(b.Previous.Name)
	}
	i.Resender = &Resender{Resend: *b.Resend, i: i, survey: i.surveyFor(b), written: map[string]bool{}, warned: map[error]bool{}}
	defer func() { i.Resender = nil }()
	return table.Resend(i.Resender, previous, from, stop)
}

// NextWindow begins the window with the given key in the store.
func (r *Resender) NextWindow(key []byte) {
	r.window = key
	clear(r.written)
}

// Retraction is the outcome of [Resender.Retract].
type Retraction struct {
	// Arrived is set if a record has reached the sink. Failure is the error or panic of a function on the way.
	Arrived bool
	Failure error
}

// Retract deletes the rows that emit leads to. Its error must stop the task.
func (r *Resender) Retract(emit func() error) (Retraction, error) {
	r.arrived = false
	failure, err := r.try(retracting, emit)
	return Retraction{Arrived: r.arrived, Failure: failure}, err
}

// try emits a record that the program hasn't computed. A function may well fail on it, so no error policy applies.
func (r *Resender) try(step resendStep, emit func() error) (failure, fatal error) {
	r.step = step
	func() {
		defer plan.Catch(&failure)
		failure = emit()
	}()
	r.step = writing
	if errors.Is(failure, plan.ErrTemporary) {
		return nil, failure
	}
	return failure, r.failure
}

// IsTrying reports whether the current record only serves to find an output's rows. r may be nil.
func (r *Resender) IsTrying() bool { return r != nil && r.step != writing }

// SkipsFilters reports whether filters must pass the current record on. r may be nil.
func (r *Resender) SkipsFilters() bool { return r != nil && r.step == retracting && r.Refilters }

func (r *Resender) warn(operator string, err error) {
	if !r.warned[err] {
		r.warned[err] = true
		r.i.Ctx.Warn(operator, err)
	}
}

// keyedSink is a sink that follows a [Resender].
type keyedSink struct {
	*Inlet
	topic *Topic
	write func(AnyRecord) error
}

func (s keyedSink) process(record AnyRecord) error {
	r := s.I.Resender
	if s.I.Ctx.IsWithheld(s.Operator) || (r == nil && s.awaitsScan()) {
		return nil
	}
	if r == nil {
		return s.write(record)
	}
	row, err := s.rowKey(record)
	switch {
	case err != nil && r.IsTrying():
		return err
	case err != nil: // the record will fail again, at the place where the error policy applies to it
		return s.write(record)
	case r.IsSurveying() && !s.records.hasValue(record):
		return nil
	case r.IsSurveying():
		r.failure = r.survey.note(r.step, row, r.window, r.AreSameWindow)
		if r.survey.sharesRows {
			r.warn(s.Operator, errSharedRow)
		}
		return r.failure
	}
	r.arrived = true
	isRetraction := r.step == retracting
	if isRetraction || !s.records.hasValue(record) {
		if mayDelete, err := s.mayDelete(r, row); !mayDelete {
			r.failure = err
			return err
		}
	}
	r.written[row] = true
	if isRetraction {
		return s.delete(r, record)
	}
	return s.write(record)
}

// mayDelete reports whether the current window may delete a row.
func (s keyedSink) mayDelete(r *Resender, row string) (bool, error) {
	sharesRows := r.survey != nil && r.survey.sharesRows
	if r.step == retracting && (r.written[row] || sharesRows) {
		return false, nil
	}
	isTaken, err := r.survey.belongsToOther(row, r.window)
	switch {
	case err != nil || isTaken:
		return false, err
	case s.topic.NoDeletes:
		r.warn(s.Operator, errNoDeletes)
		return false, nil
	case r.NeedsAllWindows && r.LacksWindows:
		r.warn(s.Operator, errUnknownRow)
		return false, nil
	}
	return true, nil
}

// awaitsScan reports whether a new result must be left to a scan that hasn't reached its row. See [plan.Context.IsFilling].
func (s keyedSink) awaitsScan() bool {
	return s.I.Redrive == nil && s.I.backfill == nil && s.I.Ctx.IsFilling(s.Operator)
}

// delete writes a tombstone for a record's key. That is a real result, so the error policy applies.
func (s keyedSink) delete(r *Resender, record AnyRecord) error {
	envelope := s.records.Envelope(record)
	wasNull := envelope.NullValue
	envelope.NullValue = true
	r.step = writing
	r.failure = s.write(record)
	r.step = retracting
	envelope.NullValue = wasNull
	return r.failure
}

// rowKey identifies the output's row that a record replaces.
func (s keyedSink) rowKey(record AnyRecord) (string, error) {
	if s.topic.RowKey != nil {
		return s.topic.RowKey(record)
	}
	if !s.records.hasKey(record) {
		return "", nil
	}
	key, err := s.key.append(nil, s.records.key.in(record))
	return string(key), err
}

// RowKeys adapts a target's function for [Topic.RowKey].
func RowKeys[K, V any](of func(K, V) (string, error)) func(AnyRecord) (string, error) {
	return func(record AnyRecord) (string, error) {
		r := (*Record[K, V])(record)
		return of(r.Key, r.Value)
	}
}

// IncompleteUntil returns an event time up to which no deploy will correct a node's windows, because their input is
// incomplete. It returns plan.NoTime if all windows may be complete.
func (i *Instance) IncompleteUntil(n *graph.Node) int64 {
	until := int64(plan.NoTime)
	if d := i.Time.deployment; d.InputStart != nil {
		until = d.InputStart(n.Store.Name)
	}
	if partial, found := i.PartialUntil(n); found {
		until = max(until, partial)
	}
	return until
}
