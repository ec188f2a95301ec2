package eventsource

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"strconv"
	"time"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/entityinfo"
)

// Decision collects the effects of handling one command: events, outgoing commands, calls and timeouts. If the
// handler returns nil, they take effect atomically and exactly once. Otherwise they are all discarded. A Decision is
// valid only until the handler returns.
//
// Misuse, such as recording an unregistered event type, makes the command fail with [ErrFailed]. The command also
// fails if its effects exceed 512 KiB of JSON, or if one of them is nested too deeply to be stored.
type Decision struct {
	// Key is the entity key being handled. Version is the number of events that the key had before this decision.
	Key     string
	Version int64
	// Time is the timestamp for the decision's events. It is the time at which the cluster stored the command or, for a
	// timeout, the deadline, so app downtime doesn't affect it. For a parked message, it is the time of the current retry.
	Time time.Time
	// CommandID is the ID of the command being handled.
	CommandID string
	// Sender is the entity key that sent the command or recorded the event. It is empty for timeouts and for commands
	// from clients.
	Sender string

	def     *definition
	cause   string
	version int64 // Version plus the events recorded so far
	effects []effect
	size    int
	mistake error
	refusal *refusal // the handler's error, if it rejected this command

	metadata Metadata
	refused  error // why an outgoing command or event was refused; only reported
}

// effect is one action that a [Decision] requests, such as recording an event or setting a timeout.
type effect struct {
	// value describes the effect, for example as an [Event], a [Sent] or a [Timer]. An Event's Data is still JSON.
	value any
	// encoded is the JSON of a recorded event. For any other effect, message holds the message to send or store.
	encoded []byte
	message message
	// to is the entity and the key to which a command or an event is sent.
	to entityinfo.Step
}

// Sent describes an expected call to [Decision.Send], for use with [Scenario.Then].
type Sent struct {
	Key     string
	Command any
}

// Timer describes an expected call to [Decision.After] or [Decision.AfterNamed], for use with [Scenario.Then].
type Timer struct {
	After   time.Duration
	Timeout any
	// Name is the name passed to AfterNamed. Leave it empty for After.
	Name string
}

// Cancelled describes an expected call to [Decision.Cancel] or [Decision.CancelNamed], for use with [Scenario.Then].
// Set only one of its fields.
type Cancelled struct {
	// Timeout is the zero value of the type passed to Cancel.
	Timeout any
	// Name is the name passed to CancelNamed.
	Name string
}

// Record adds events to the decision. It fails only on misuse, such as an unregistered event type, so a handler can
// end with
//
//	return d.Record(Withdrawn{c.Amount})
func (d *Decision) Record(events ...any) error {
	for _, data := range events {
		t := d.def.event(reflect.TypeOf(data))
		if t == nil || t.evolve == nil {
			d.add(effect{}, fmt.Errorf("%T is not an event of %s: add it with Event", data, d.def.name))
			break
		}
		d.version++
		raw, err := marshal(data)
		e := Event{Version: d.version, Key: d.Key, Type: t.name, Time: d.Time, Command: d.CommandID, Cause: d.cause, Data: json.RawMessage(raw)}
		e.Metadata = d.metadata
		e.Replaces = d.def.predecessorsOf(t.name)
		encoded, encodeErr := json.Marshal((*eventFields)(&e))
		d.add(effect{value: e, encoded: encoded}, cmp.Or(err, checkStorable("the event", raw), encodeErr))
	}
	return d.mistake
}

// Send sends a command to a key of the entity that was registered for the command's type with [Entity.Outcome] or
// [Entity.Sends]. Commands for the same key arrive in order.
//
// If the key is invalid, or the command exceeds 256 KiB or 256 levels of JSON, the decision still succeeds, and the command's
// outcome is [ErrInvalid]. This keeps bad user input from blocking a saga. If the command even exceeds 512 KiB or 9,990 levels, the
// outcome can't repeat it, and its Command is the zero value. A command that encoding/json can't encode is misuse.
func (d *Decision) Send(key string, command any) {
	target := d.def.targets[reflect.TypeOf(command)]
	if target == nil {
		d.add(effect{}, fmt.Errorf("%s sends a %T, but has no function for its outcome: add one with Outcome, or use Sends", d.def.name, command))
		return
	}
	m, err := target.commandMessage(Command{ID: d.nextID(), Cause: d.CommandID, Data: command})
	m.Entity = d.def.name
	m.Key = d.Key
	to := entityinfo.Step{Entity: target.name, Key: key}
	if invalid := m.checkNew(key); invalid != nil { // the command can't be delivered, so send the saga an ErrInvalid outcome instead
		to = entityinfo.Step{Entity: d.def.name, Key: d.Key}
		m = m.carriable(maxDecisionBytes) // this outcome has no events, so the command may take their room
		m.Kind = kindOutcome
		m.Entity = target.name
		m.Key = shorten(key)
		m.Outcome = &reply{Error: refuse(codeInvalid, "%s", invalid)}
	}
	d.add(effect{value: Sent{key, command}, message: m, to: to}, err)
}

// After schedules a timeout for [Decision.Time] plus wait. At that deadline, the value is passed to the handler
// registered with [Entity.Timeout]. The timeout is handled after all commands that the cluster stored before the
// deadline, and before all later commands, even if the app was down at the time.
//
// The timeout is named after its type, and replaces any pending timeout with that name. To schedule several timeouts
// of one type, use [Decision.AfterNamed].
//
// An outage or a backlog can postpone a timeout, so that a saga doesn't time out before it has started. Suppose that a
// decision dated 12:00 sends a command and sets a ten-minute timeout, but the app is down until 12:30. The command runs
// at 12:30, and the timeout fires at 12:35. Its Decision.Time is still 12:10, unless the key has later events.
//
// In general, a timeout fires no earlier than wait/2 after its decision's steps have run. A step is a command, a call,
// or an event delivered to a saga that can respond. Only the first 8 steps count. A timeout that reschedules itself is
// never postponed.
func (d *Decision) After(wait time.Duration, timeout any) {
	m, err := d.timeout(timeout)
	d.add(effect{value: Timer{After: max(0, wait), Timeout: timeout}, message: m}, err)
}

// Cancel cancels the key's timeout of type T, if [Decision.After] has scheduled one.
func (d *Decision) Cancel[T any]() {
	var timeout T
	m, err := d.timeout(timeout)
	d.add(effect{value: Cancelled{Timeout: timeout}, message: m}, err)
}

func (d *Decision) timeout(value any) (message, error) {
	name, data, err := d.def.encodeValue(kindTimeout, "Timeout", value)
	return message{Kind: kindTimeout, ID: d.nextID(), Cause: d.CommandID, Type: name, Name: name, Data: data}, err
}

// nextID derives the ID of the next effect. The hash includes the time, because a command ID can be reused once its
// outcome has expired.
func (d *Decision) nextID() string {
	return ownID(d.def.name, d.Key, d.CommandID, strconv.FormatInt(d.Time.UnixMilli(), 10), strconv.Itoa(len(d.effects)))
}

func (d *Decision) add(e effect, err error) {
	if e.encoded == nil {
		e.message.Metadata = d.metadata
	}
	d.size += len(e.encoded) + e.message.Metadata.size()
	if e.message.Kind != kindOutcome { // a command that Send has refused must not fail the decision
		d.size += len(e.message.Data)
	}
	if err == nil && d.size > maxDecisionBytes {
		err = fmt.Errorf("the decision has more than %d bytes: keep large data elsewhere, and record its address", maxDecisionBytes)
	}
	if err == nil {
		err = checkStorable("the message", e.message.Data)
	}
	d.mistake = cmp.Or(d.mistake, err)
	if d.mistake == nil {
		d.effects = append(d.effects, e)
	}
}

// invocation pairs a decision handler with the input to pass to it.
type invocation struct {
	run   func(state any, d *Decision, input any) error
	input any
}

// invocations returns the handler invocations that are needed to process m. Only a split event needs more than one.
func (d *definition) invocations(key string, m *message) ([]invocation, error) {
	if m.Kind == kindEvent {
		return d.reactionInvocations(key, m)
	}
	h, input, err := d.input(m)
	if err != nil {
		return nil, err
	}
	return []invocation{{h.run, input}}, nil
}

func (d *definition) noFunctionFor(m *message) error {
	return unclear("%s has no function for the %s %q", d.name, cmp.Or(m.Kind, "command"), shorten(m.Type))
}

// input returns the handler and the argument for a message other than an event.
func (d *definition) input(m *message) (h *handler, input any, err error) {
	if err := m.checkEnvelope(); err != nil {
		return nil, nil, err
	}
	h = d.handlers[m.route()]
	if h == nil {
		return nil, nil, d.noFunctionFor(m)
	}
	if input, err = h.decode(m.Data); err == nil && m.Kind == kindResult {
		input, err = h.call.resultOf(m, input)
	}
	if err != nil || m.Kind != kindOutcome {
		return h, input, err
	}
	events, err := h.other.decodeEvents(m.Outcome.Events)
	return h, h.outcome(Outcome[any]{m.Key, input, m.Outcome.Version, events, m.Outcome.Error.err()}), err
}

// decide runs invocations until one is rejected or fails, and applies their events to s. Each invocation sees the
// state after the previous one. If the decision doesn't succeed but s.Version has advanced, the caller must roll s back.
//
// If a handler modifies the state, decide calls undo, which must return s to where it was before the decision.
func (d *Decision) decide(s *snapshot, undo func() error, invocations ...invocation) (rejection, failure error) {
	for _, next := range invocations {
		d.Version = s.Version
		d.version = s.Version
		if d.Time.Before(s.Time) {
			d.Time = s.Time
		}
		s.lend(func(state any) { rejection, failure = d.invoke(next, state) })
		if s.stale {
			failure = errors.Join(failure, undo())
		}
		if rejection != nil || failure != nil {
			return rejection, failure
		}
		if err := d.applyEvents(s); err != nil {
			return nil, err
		}
	}
	return nil, nil
}

// invoke runs a handler.
func (d *Decision) invoke(next invocation, state any) (rejection, failure error) {
	defer plan.Catch(&failure)
	if rejection = next.run(state, d, next.input); errors.Is(rejection, plan.ErrTemporary) {
		return nil, rejection
	}
	if d.mistake != nil {
		return nil, d.mistake
	}
	if rejection != nil {
		d.refusal = reject(rejection) // the error's methods may panic, so call them while we can recover
	}
	return rejection, nil
}

// applyEvents applies the recorded events that s doesn't include yet. Only their data is decoded, because the other
// fields come from a validated message, and survive JSON.
func (d *Decision) applyEvents(s *snapshot) error {
	for _, effect := range d.effects {
		if e, ok := effect.value.(Event); ok && e.Version > s.Version {
			if err := s.applyData(d.def, e, e.Data.(json.RawMessage)); err != nil {
				return err
			}
		}
	}
	return nil
}
