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
//  1. [Resender.Protect] emits the same value for other windows, and only notes the rows. If a Map leaves the hour out
//     of the key, the output holds each shop's latest hour, which an earlier hour must neither replace nor delete.
//  2. The store emits the window's value, which the sink writes.
//  3. [Resender.Retract] emits its previous value, and deletes the rows that step 2 hasn't replaced.
type Resender struct {
	plan.Resend
	i    *Instance
	step resendStep
	// protected and written hold the current window's rows, by their keys in the output.
	protected, written map[string]bool
	// arrived is set once a retraction has reached the sink, and failure if the sink couldn't write the tombstone.
	arrived bool
	failure error
	warned  map[error]bool
}

type resendStep uint8

const (
	writing resendStep = iota
	protecting
	retracting
)

// WindowSource is a [RowSource] that can keep closed windows.
type WindowSource interface {
	// Resend is like EmitRows. If previous isn't nil, it also retracts the rows of that store.
	Resend(r *Resender, previous plan.Store, from []byte, stop func(key []byte) bool) error
}

var (
	errSharedRow = errors.New("past windows aren't corrected, because several windows share one of the output's rows: " +
		"include the window in the key, or save space by giving the aggregation the option DiscardClosed")
	errNoDeletes = errors.New("the output may keep rows that the program no longer computes, because its target can't delete rows: delete them by hand")
)

func (i *Instance) resendWindows(table WindowSource, b *plan.Backfill, from []byte, stop func([]byte) bool) error {
	var previous plan.Store
	if b.Previous != nil {
		previous = i.Ctx.Store(b.Previous.Name)
	}
	i.Resender = &Resender{Resend: *b.Resend, i: i, protected: map[string]bool{}, written: map[string]bool{}, warned: map[error]bool{}}
	defer func() { i.Resender = nil }()
	return table.Resend(i.Resender, previous, from, stop)
}

// NextWindow forgets the previous window's rows.
func (r *Resender) NextWindow() {
	clear(r.protected)
	clear(r.written)
}

// Protect keeps the current window away from the rows that emit leads to.
func (r *Resender) Protect(emit func() error) error {
	_, err := r.try(protecting, emit)
	return err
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
		defer RecoverTo(&failure)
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
func (r *Resender) SkipsFilters() bool { return r.IsTrying() && (r.Refilters || r.step == protecting) }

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
	if r == nil && s.awaitsScan() {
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
	case r.step == protecting:
		r.protected[row] = true
		return nil
	}
	r.arrived = true
	isRetraction := r.step == retracting
	switch {
	case r.protected[row]:
		r.warn(s.Operator, errSharedRow)
		return nil
	case isRetraction && r.written[row]:
		return nil
	case s.topic.NoDeletes && (isRetraction || !s.records.hasValue(record)):
		r.warn(s.Operator, errNoDeletes)
		return nil
	}
	r.written[row] = true
	if isRetraction {
		return s.delete(r, record)
	}
	return s.write(record)
}

// awaitsScan reports whether a new result must be left to a scan that hasn't reached its window. See [plan.Resend.InOrder].
func (s keyedSink) awaitsScan() bool {
	ctx, ok := s.I.Ctx.(plan.FillingContext)
	return ok && s.I.Redrive == nil && ctx.IsFilling(s.Operator)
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
	if d := i.Time.deployment; d != nil && d.InputStart != nil {
		until = d.InputStart(n.Store.Name)
	}
	if partial, found := i.PartialUntil(n); found {
		until = max(until, partial)
	}
	return until
}
