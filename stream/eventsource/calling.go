package eventsource

import (
	"cmp"
	"context"
	"fmt"
	"hash/crc32"
	"slices"
	"sync/atomic"
	"time"

	"github.com/leatlog/leat/internal/pause"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/entityinfo"
)

// calling is the part of an [agent] that calls external systems.
//
// A decision only writes a row that describes the call. The call starts once the row is committed, so a decision that
// is rolled back never causes a call. Whichever task owns the row retries the call until it ends. A single
// transaction then deletes the row and writes the result to the commands topic. Each call therefore has exactly one
// result, which is ordered relative to commands and timeouts and is visible to replays.
type calling struct {
	lanes []*lane
	// uncommitted lists the calls that can't start until the next commit, that is, until the task's commit count exceeds
	// askedAt.
	uncommitted []queuedCall
	askedAt     int64
	// attempts are running or waiting for a slot. returned lists the finished attempts whose results haven't been handled
	// yet.
	attempts []*attempt
	returned []*attempt

	calls, failingCalls int
	whyFailing          string
}

// lane queues the calls of one type. Separate lanes keep an unresponsive service from delaying calls to other
// services.
type lane struct {
	index
	name    string
	handler *handler // nil if this program has no such call
	running int
	// abandoned counts the call functions that are still running even though their context is done.
	abandoned atomic.Int64
}

type queuedCall struct {
	lane  *lane
	entry entry
}

const (
	firstCallPause, longestCallPause = 250 * time.Millisecond, 30 * time.Second
	// failingAttempts is the number of failed attempts after which a call is reported as failing. A call is
	// reported sooner if its error has requested a long pause.
	failingAttempts = 3
	// maxAbandoned limits how many goroutines a lane can leak if the call function ignores its context.
	maxAbandoned = 1000
)

func callKey(key, id string) string { return entityinfo.RowKey(entityinfo.CallRow, key, id) }

func (a *agent) openCalls() error {
	return a.each(entityinfo.CallRow, func(_, _ string, row *pendingRow) {
		a.lane(row.Message.Type)
		a.countCall(row, 1)
	})
}

func (a *agent) lane(name string) *lane {
	at := slices.IndexFunc(a.lanes, func(l *lane) bool { return l.name == name })
	if at < 0 {
		at = len(a.lanes)
		a.lanes = append(a.lanes, &lane{index: newIndex(entityinfo.RowKey("attempt", name)), name: name, handler: a.def.handlers[route{kind: kindResult, name: name}]})
	}
	return a.lanes[at]
}

// limits returns the lane's timeouts and concurrency. If this program has no handler for the call type, the calls
// keep failing until a handler is deployed or someone discards them.
func (l *lane) limits() *callType {
	if l.handler == nil {
		return &callType{attemptTimeout: time.Second, giveUpAfter: never, concurrency: 1}
	}
	return l.handler.call
}

// timeLeft returns the time until a call is given up.
func (l *lane) timeLeft(row *pendingRow, now time.Time) time.Duration {
	return l.limits().giveUpAfter - max(0, now.Sub(cmp.Or(row.Since, now)))
}

func (a *agent) countCall(row *pendingRow, n int) {
	a.calls += n
	if row.Attempts >= failingAttempts || row.NotBefore.Sub(row.Since) > longestCallPause {
		a.failingCalls += n
		a.whyFailing = row.Error
	}
}

// addCall stores a call, and removeCall deletes it.
func (a *agent) addCall(key string, row *pendingRow) error {
	a.countCall(row, 1)
	return cmp.Or(a.put(callKey(key, row.Message.ID), row), a.lane(row.Message.Type).add(a, row.entry(key)))
}

func (a *agent) removeCall(key string, row *pendingRow) error {
	a.countCall(row, -1)
	return cmp.Or(a.delete(callKey(key, row.Message.ID)), a.lane(row.Message.Type).remove(a, row.entry(key)))
}

// entry returns the call's entry in its lane's index.
func (row *pendingRow) entry(key string) entry {
	return entry{row.Due.UnixMilli(), key, row.Message.ID}
}

// askForCall stores a call that a decision requested. The call won't start until the decision is committed.
func (h *handling) askForCall(m message) error {
	h.showCommitted()
	row := &pendingRow{Message: m, Due: h.c.WallTime()}
	l := h.lane(m.Type)
	err := h.addCall(h.key, row)
	l.hide(row.entry(h.key))
	h.uncommitted = append(h.uncommitted, queuedCall{l, row.entry(h.key)})
	h.askedAt = h.ctx.Commits()
	return err
}

func (a *agent) showCommitted() {
	if a.ctx.Commits() > a.askedAt {
		for _, call := range a.uncommitted {
			if call.lane.hidden[call.lane.keyOf(call.entry)] { // a call that is no longer hidden was discarded in the meantime
				call.lane.show(call.entry)
			}
		}
		a.uncommitted = nil
	}
}

// advanceCalls finishes or starts at most one attempt, and reports whether it did.
func (a *agent) advanceCalls() (worked bool, err error) {
	if len(a.returned) > 0 {
		done := a.returned[0]
		a.returned = a.returned[1:]
		return true, a.endAttempt(done)
	}
	a.showCommitted()
	for _, l := range a.lanes {
		switch next, err := l.first(a); {
		case err != nil:
			return false, err
		case next.due == never, l.running >= l.limits().concurrency:
		case next.due > a.ctx.WallTime() && next.due <= a.ctx.WallTime()+2*longestCallPause.Milliseconds(): // a due time beyond any backoff came from a wrong clock, so don't wait for it
			a.ctx.WakeAt(next.due)
		default:
			return true, a.beginAttempt(l, next)
		}
	}
	return false, nil
}

// attempt is a single try at making a call. It implements [plan.LastingWork].
type attempt struct {
	agent *agent
	lane  *lane
	key   string
	row   *pendingRow
	// began is when the attempt started waiting for one of the [ConcurrentCalls] slots.
	began time.Time
	slot  *plan.CallSlot
	// discarded prevents the attempt from running if the call is discarded while waiting for a slot.
	discarded atomic.Bool
	// ticked keeps tickForSlowCalls from sending this attempt's ticks twice.
	ticked bool
	// answer is nil if the attempt failed. understood is set if the attempt got as far as invoking the user's function.
	answer     *reply
	failure    error
	understood bool
	// metadata is the call's metadata, with the trace context pointing to this attempt's span.
	metadata Metadata
}

func (a *agent) beginAttempt(l *lane, e entry) error {
	row, err := a.get(callKey(e.key, e.name))
	if err != nil || row == nil {
		return cmp.Or(err, l.remove(a, e))
	}
	now := a.c.WallTime()
	left := l.timeLeft(row, now)
	switch wait := row.NotBefore.Sub(now); {
	case wait <= 0, wait > 2*pause.LongestRequest: // such a long wait came from a wrong clock
	case left < time.Millisecond:
		return a.giveUpCall(e.key, row, row.Error, "during the pause that its service requested: "+row.Error)
	default:
		return a.postponeCall(e.key, row, *row, min(wait, left))
	}
	limits := l.limits()
	timeout := min(limits.attemptTimeout, limits.giveUpAfter)
	if left > 0 { // if the time ran out during downtime, the last attempt keeps its full timeout
		timeout = min(timeout, left)
	}
	l.hide(e)
	l.running++
	slot := &plan.CallSlot{Limit: plan.CallLimit{Operator: a.def.name, Type: l.name, Calls: limits.concurrency}}
	x := &attempt{agent: a, lane: l, key: e.key, row: row, began: now, slot: slot}
	a.attempts = append(a.attempts, x)
	a.ctx.Start(plan.Call{Work: x, Operator: a.def.name, Timeout: timeout, Slot: slot})
	return nil
}

// startedAt returns when the attempt actually started, after waiting for a concurrency slot.
func (x *attempt) startedAt() time.Time { return x.began.Add(x.slot.Waited()) }

// Run implements [plan.Work]. It returns when ctx is done, even if the user's function is still running.
func (x *attempt) Run(ctx context.Context) error {
	if x.discarded.Load() {
		return nil
	}
	ctx, metadata, end := x.agent.startSpan(ctx, plan.CallStep, &x.row.Message)
	x.metadata = metadata
	err := x.run(contextWith(ctx, metadata))
	end(err)
	return err
}

func (x *attempt) run(ctx context.Context) error {
	l := x.lane
	m := &x.row.Message
	if l.handler == nil {
		return fmt.Errorf("this program has no function for the call %q: deploy a version that registers it", m.Type)
	}
	data, err := l.handler.decode(m.Data)
	if err != nil {
		return err
	}
	x.understood = true
	if l.abandoned.Load() >= maxAbandoned {
		return fmt.Errorf("%d earlier attempts still run: make the function return when its context ends", maxAbandoned)
	}
	var answer *reply
	var ended atomic.Bool // set when the function returns or ctx is done, whichever happens first
	done := make(chan error, 1)
	go func() {
		var err error
		answer, err = l.handler.call.invoke(ctx, Request[any]{m.ID, x.key, x.row.Attempts + 1, data})
		done <- err
		if ended.Swap(true) {
			l.abandoned.Add(-1)
		}
	}()
	select {
	case err = <-done:
	case <-ctx.Done():
		if !ended.Swap(true) {
			l.abandoned.Add(1)
			return fmt.Errorf("the call did not return in time: %w", ctx.Err())
		}
		err = <-done
	}
	x.answer = answer
	return err
}

// ID implements [plan.LastingWork].
func (x *attempt) ID() string { return x.row.Message.ID }

// Inherit implements [plan.LastingWork].
func (x *attempt) Inherit(earlier plan.LastingWork) {
	ran := earlier.(*attempt)
	x.began = ran.startedAt()
	x.answer = ran.answer
	x.understood = ran.understood
	x.metadata = ran.metadata
}

// Finish implements [plan.Work].
func (x *attempt) Finish(err error) error {
	x.failure = err
	x.agent.returned = append(x.agent.returned, x)
	x.agent.ctx.WakeAt(0)
	return nil
}

// endAttempt sends the result of a call, or schedules its next attempt.
func (a *agent) endAttempt(x *attempt) error {
	x.lane.running--
	a.attempts = slices.DeleteFunc(a.attempts, func(other *attempt) bool { return other == x })
	row, err := a.get(callKey(x.key, x.row.Message.ID))
	switch {
	case err != nil || row == nil: // the call was discarded while the attempt ran
		return err
	case x.answer != nil:
		answered := *row
		answered.Message.Metadata = x.metadata
		return a.endCall(x.key, &answered, x.answer)
	}
	if err := a.sendCallTicks(x.key, row); err != nil {
		return err
	}
	m := &row.Message
	now := a.c.WallTime()
	next := *row
	next.Attempts++
	next.Error = shorten(fmt.Sprintf("call %s %q for key %q: attempt %d: %v", m.Type, m.ID, x.key, next.Attempts, x.failure))
	jitter := float64(crc32.ChecksumIEEE([]byte(m.ID))%256) / 256
	wait := pause.Backoff{First: firstCallPause, Longest: longestCallPause}.Retry(next.Attempts, x.failure, jitter)
	next.NotBefore = time.Time{}
	if requested := pause.Requested(x.failure); requested > 0 {
		next.NotBefore = now.Add(requested).Truncate(time.Millisecond)
	}
	if x.understood {
		next.Since = cmp.Or(row.Since, x.startedAt())
		left := x.lane.timeLeft(&next, now)
		if left <= time.Millisecond {
			return a.giveUpCall(x.key, row, next.Error, fmt.Sprintf("after attempt %d: %v", next.Attempts, x.failure))
		}
		wait = min(wait, max(left/2, firstCallPause), left)
	}
	a.ctx.Warn(a.def.name, fmt.Errorf("a call failed and will be retried in %v: %s", max(wait, pause.Requested(x.failure)).Round(time.Millisecond), next.Error))
	return a.postponeCall(x.key, row, next, wait)
}

// postponeCall replaces a call's row with next, which will be due after a wait. A long wait is taken in steps, so that
// advanceCalls can still recognize a due time from a wrong clock.
func (a *agent) postponeCall(key string, row *pendingRow, next pendingRow, wait time.Duration) error {
	next.Due = a.c.WallTime().Add(min(wait, longestCallPause)).Truncate(time.Millisecond)
	return cmp.Or(a.removeCall(key, row), a.addCall(key, &next))
}

func (a *agent) giveUpCall(key string, row *pendingRow, failure, when string) error {
	a.ctx.Warn(a.def.name, fmt.Errorf("giving up on a call: %s", failure))
	return a.endCall(key, row, &reply{Error: refuse(codeUnknown, "it was given up %s", when)})
}

// endCall deletes the call's row and sends the result to the entity.
func (a *agent) endCall(key string, row *pendingRow, answer *reply) error {
	m := row.Message
	m.Kind = kindResult
	m.Cause = m.ID
	m.ID = ownID(m.ID)
	m.Entity = a.def.name
	m.Outcome = answer
	return cmp.Or(a.removeCall(key, row), a.send(a.def.name, key, m), a.sendCallTicks(key, row))
}

// discardCall abandons the call with the current message's ID, and reports whether the key had such a call.
func (h *handling) discardCall() (found bool, err error) {
	row, err := h.get(callKey(h.key, h.message.ID))
	if err != nil || row == nil {
		return false, err
	}
	for _, x := range h.attempts {
		if x.ID() == row.Message.ID {
			x.discarded.Store(true)
		}
	}
	h.report(fmt.Errorf("an operator has given up the call %s", row.Message.Type))
	return true, h.endCall(h.key, row, &reply{Error: refuse(codeUnknown, "an operator has given it up")})
}
