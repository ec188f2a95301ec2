package eventsource

import (
	"cmp"
	"fmt"
	"reflect"
	"slices"
	"time"
)

// A saga usually takes a step, such as sending a command, and sets a timeout in case the step leads nowhere. Suppose
// that the saga starts at 12:00 with a timeout of ten minutes, but the app is down until 12:30. By its deadline alone,
// the timeout would fire before the step had a chance. So:
//
//	A timeout fires no earlier than half of its wait after the steps of its decision have run.
//
// The timeout above fires at 12:35. Its decision still has the time 12:10, so schedules don't drift. Counting the whole
// wait would delay every timeout by the app's latency, while half of it changes nothing for an app that keeps up.
// There are two exceptions: only the first maxSteps steps count, and a timeout that sets itself again never waits.
//
// The app's clock must not decide when a timeout fires, see [agent]. So each step is confirmed by a tick in the saga's
// partition, and the tick's append time counts:
//
//   - After a command or an event, the saga sends a tick to the same key, and that key's task returns it. The tick waits
//     in the same backlog as the message. It also returns if the key is parked, which is a good reason to time out.
//   - For a call, the saga sends itself the tick when the first attempt ends. A call that hangs must not disable the
//     timeout, so the tick is sent at the latest when the attempt has run for a quarter of the wait.

// step is either a message to an entity's key, or a call.
type step struct {
	Entity string `json:"entity,omitempty"`
	Key    string `json:"key,omitempty"`
	// Call is the call's ID.
	Call string `json:"call,omitempty"`
}

func (s step) id() string { return digest(s.Entity, s.Key, s.Call) }

// maxSteps limits the steps that a timeout waits for, because each one costs two ticks per timeout.
const maxSteps = 8

// stepsOf returns a decision's first steps.
func (h *handling) stepsOf(effects []effect) (steps []step) {
	for _, e := range effects {
		if s, ok := h.asStep(e); ok && len(steps) < maxSteps && !slices.Contains(steps, s) {
			steps = append(steps, s)
		}
	}
	return steps
}

func (h *handling) asStep(e effect) (step, bool) {
	switch v := e.value.(type) {
	case Sent:
		if e.message.Kind == kindOutcome { // the command is invalid, and the saga sends itself the outcome
			return step{Entity: h.def.name, Key: h.key}, true
		}
		return step{Entity: h.def.targets[reflect.TypeOf(v.Command)].name, Key: v.Key}, true
	case delivery: // an entity that only listens, such as an audit log, is not worth waiting for
		return step{Entity: v.entity, Key: v.key}, h.exchangesWith(v.entity)
	case Called:
		return step{Call: e.message.ID}, true
	}
	return step{}, false
}

// exchangesWith reports whether this entity and another one can send messages to each other.
func (op *operator) exchangesWith(entity string) bool {
	return slices.ContainsFunc(op.peers, func(p peer) bool { return p.def.name == entity && p.def.sendsTo(op.def) })
}

// awaitSteps makes a decision's timeouts wait for its steps. The effects must already be written, so that the ticks follow
// the messages.
func (h *handling) awaitSteps(effects []effect) error {
	steps := h.stepsOf(effects)
	if len(steps) == 0 {
		return nil
	}
	for _, e := range effects {
		// A recurring timeout has to keep its place among the commands while it catches up.
		recurs := h.message.Kind == kindTimeout && h.message.Name == e.message.Name
		if e.message.Kind != kindTimeout || recurs {
			continue
		}
		row, err := h.get(timeoutKey(h.key, e.message.Name))
		if err != nil {
			return err
		}
		if row == nil || row.Message.ID != e.message.ID { // the same decision has cancelled or replaced it
			continue
		}
		row.AtLeastMS = row.Due.Sub(h.now).Milliseconds() / 2
		if !row.awaitsSteps() {
			continue
		}
		row.Steps = steps
		if err := cmp.Or(h.put(timeoutKey(h.key, e.message.Name), row), h.requestTicks(h.key, row)); err != nil {
			return err
		}
	}
	return nil
}

func (row *pendingRow) awaitsSteps() bool { return row.AtLeastMS > 0 }

// requestTicks arranges for a tick for each step that a timeout waits for. Repeating the request does no harm.
func (a *agent) requestTicks(key string, timeout *pendingRow) (err error) {
	if len(timeout.Steps) == 0 { // an earlier release has stored the row
		return a.send(a.def.name, key, message{Kind: kindTick, ID: timeout.Message.ID, Name: timeout.Message.Name})
	}
	for _, s := range timeout.Steps {
		tick := message{Kind: kindTick, ID: timeout.Message.ID, Name: timeout.Message.Name, Cause: s.id()}
		switch {
		case s.Call != "":
			err = a.attachTick(key, s.Call, tick, max(1, timeout.AtLeastMS/2))
		case a.exchangesWith(s.Entity):
			tick.Entity = a.def.name
			tick.Key = key
			err = a.send(s.Entity, s.Key, tick)
		default: // a deploy has removed the other entity
			err = a.send(a.def.name, key, tick)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// attachTick stores a tick with a call, or sends it now if the call's first attempt is over.
func (a *agent) attachTick(key, callID string, tick message, afterMS int64) error {
	call, err := a.get(callKey(key, callID))
	switch {
	case err != nil:
		return err
	case call == nil || call.Attempts > 0 || call.Ticked:
		return a.send(a.def.name, key, tick)
	case slices.ContainsFunc(call.Ticks, func(m message) bool { return m.ID == tick.ID }):
		return nil
	}
	call.Ticks = append(call.Ticks, tick)
	call.TickAfterMS = min(afterMS, cmp.Or(call.TickAfterMS, afterMS))
	return a.put(callKey(key, callID), call)
}

// sendCallTicks sends the ticks that are stored with a call. The caller must then store or delete the row.
func (a *agent) sendCallTicks(key string, call *pendingRow) error {
	for _, tick := range call.Ticks {
		if err := a.send(a.def.name, key, tick); err != nil {
			return err
		}
		call.Ticked = true
	}
	call.Ticks = nil
	return nil
}

// shortestSlotCheckMS keeps a very short timeout from making its task spin.
const shortestSlotCheckMS = 10

// tickForSlowCalls sends the ticks of the calls that have run for long enough.
func (a *agent) tickForSlowCalls() error {
	now := a.ctx.WallTime()
	for _, x := range a.attempts {
		if len(x.row.Ticks) == 0 || x.ticked {
			continue
		}
		if x.slot.IsWaiting() { // nothing wakes the task when the slot is granted
			a.ctx.WakeAt(now + max(x.row.TickAfterMS, shortestSlotCheckMS))
			continue
		}
		if at := x.startedAt().UnixMilli() + x.row.TickAfterMS; now < at {
			a.ctx.WakeAt(at)
			continue
		}
		x.ticked = true
		call, err := a.get(callKey(x.key, x.ID()))
		if err == nil && call != nil {
			err = cmp.Or(a.sendCallTicks(x.key, call), a.put(callKey(x.key, x.ID()), call))
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// takeTick handles a tick that the cluster has appended at a given time.
func (a *agent) takeTick(key string, tick *message, appended time.Time) error {
	switch {
	case tick.Name == "": // it only tells the time
		a.ticked(tick.ID, appended)
		return nil
	case tick.Entity == "": // it has come back to the saga
		return a.confirmStep(key, tick, appended)
	}
	// The tick has followed a saga's step to this entity, and must be returned.
	invalid := cmp.Or(checkName("key", tick.Key), checkName("id", tick.ID), checkName("name", tick.Name), checkName("cause", tick.Cause))
	if invalid != nil || a.peer(tick.Entity) == nil { // during a deploy, the sender will ask again
		return nil
	}
	return a.send(tick.Entity, tick.Key, message{Kind: kindTick, ID: tick.ID, Name: tick.Name, Cause: tick.Cause})
}

// confirmStep notes that a step has run. After the last step, it settles when the timeout will fire.
func (a *agent) confirmStep(key string, tick *message, appended time.Time) error {
	row, err := a.get(timeoutKey(key, tick.Name))
	if err != nil || row == nil || row.Message.ID != tick.ID || !row.awaitsSteps() {
		return err
	}
	row.Steps = slices.DeleteFunc(row.Steps, func(s step) bool { return s.id() == tick.Cause })
	if len(row.Steps) > 0 {
		return a.put(timeoutKey(key, tick.Name), row)
	}
	if err := a.due.remove(a, entry{row.Due.UnixMilli(), key, tick.Name}); err != nil {
		return err
	}
	if earliest := time.UnixMilli(appended.UnixMilli() + row.AtLeastMS).UTC(); earliest.After(row.Due) {
		row.Deadline = row.Due
		row.Due = earliest
	}
	row.AtLeastMS = 0
	return a.putTimeout(key, row)
}

// overdue tracks the timeouts that are past their deadlines, but still wait for steps. They are hidden in the index.
type overdue struct {
	entries []entry
	// checkAt is the wall time at which their ticks are requested again. The pause doubles while any of them waits.
	checkAt int64
	pause   time.Duration
}

// holdBack sets an overdue timeout aside. Its ticks are probably on their way, but retention may have deleted them.
func (a *agent) holdBack(e entry, timeout *pendingRow) error {
	o := &a.overdue
	if len(o.entries) == 0 {
		o.pause = min(max(2*o.pause, tickAgain), time.Hour)
		o.checkAt = a.ctx.WallTime() + o.pause.Milliseconds()
	}
	o.entries = append(o.entries, e)
	a.due.hide(e)
	return a.requestTicks(e.key, timeout)
}

// checkOverdue reports the timeouts that still wait, and returns them to the index, from where they reach holdBack again.
func (a *agent) checkOverdue() {
	o := &a.overdue
	if len(o.entries) == 0 || a.ctx.WallTime() < o.checkAt {
		return
	}
	waiting := slices.DeleteFunc(o.entries, func(e entry) bool { return !a.due.hidden[a.due.keyOf(e)] })
	o.entries = nil
	if len(waiting) == 0 {
		o.pause = 0
		return
	}
	for _, e := range waiting {
		a.due.show(e)
	}
	a.ctx.Warn(a.def.name, fmt.Errorf("%d overdue timeouts, such as %s of key %q, wait for commands or calls that have not run yet: "+
		"check the lag of the receiving entities, and whether ConcurrentCalls is too low", len(waiting), waiting[0].name, waiting[0].key))
}
