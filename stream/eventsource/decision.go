package eventsource

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"strconv"
	"time"

	"github.com/leatlog/leat/internal/engine/plan"
)

// Decision collects what a function decides about one command. If the function returns nil, all of it takes effect together and exactly
// once. Otherwise nothing does. A Decision is valid only during the call.
//
// A mistake, such as an event of a type that was not added, makes the command fail with [ErrFailed]. So does a decision whose events,
// commands and timeouts have more than 512 KiB as JSON.
type Decision struct {
	// Key is the key of the entity, and Version the number of its events before this decision.
	Key     string
	Version int64
	// Time is the time of the decision, which its events get: when the cluster has stored the command, or the deadline of a timeout. So
	// an outage of the app does not change it. For a parked message it is the time of this attempt.
	Time time.Time
	// CommandID is the id of the command.
	CommandID string
	// Sender is the key of the entity that has sent the command or recorded the event, or "" for a caller and a timeout.
	Sender string

	def     *definition
	cause   string
	version int64 // with the recorded events
	effects []effect
	size    int
	mistake error
	refusal *refusal // set after a rejection

	metadata Metadata
	refused  error // what is to be reported, such as the outcome of a command of Entity.Sends
}

// effect is a call of a method of [Decision].
type effect struct {
	// value is an [Event], or what stands for the call in a test, such as a [Sent].
	value any
	// encoded is set for an event, and message for the others.
	encoded []byte
	message message
}

// Sent stands for a call of [Decision.Send] in a test.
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

// Record records events. It returns an error only after a mistake, so that a function can end with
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
		// The state gets the event as it will be read later, so that a rebuild cannot come to another result.
		var decodeErr error
		e.Data, decodeErr = t.decode(raw)
		d.add(effect{value: e, encoded: encoded}, cmp.Or(err, encodeErr, decodeErr))
	}
	return d.mistake
}

// Send sends a command to a key of the entity that [Entity.Outcome] or [Entity.Sends] names for its type. Commands for the same key arrive in order.
//
// If the key is not valid or the command is too large, the outcome is an [ErrInvalid]. Keys often come from callers, who must not be able to stop a saga.
func (d *Decision) Send(key string, command any) {
	target := d.def.targets[reflect.TypeOf(command)]
	if target == nil {
		d.add(effect{}, fmt.Errorf("%s sends a %T, but has no function for its outcome: add one with Outcome, or use Sends", d.def.name, command))
		return
	}
	m, err := target.commandMessage(Command{ID: d.nextID(), Cause: d.CommandID, Data: command})
	m.Entity = d.def.name
	m.Key = d.Key
	if invalid := m.check(key); invalid != nil { // the saga sends the outcome to itself
		m.Kind = kindOutcome
		m.Entity = target.name
		m.Key = shorten(key)
		m.Outcome = &reply{Error: refuse(codeInvalid, "%s", invalid)}
	}
	d.add(effect{value: Sent{key, command}, message: m}, err)
}

// After sets a timeout: when the time has passed, the function of [Entity.Timeout] gets the value. That happens after all commands which the
// cluster has stored before the deadline, and before all others, even if the app was stopped meanwhile. The timeout has the name of its type,
// and replaces an earlier one with that name. See also [Decision.AfterNamed].
//
// The deadline is wait after [Decision.Time]. If the decision also takes steps, the timeout fires no earlier than half of wait after they
// have run, so an outage or a backlog can't make a saga time out before it has started. A step is a command, a call, or an event for a saga
// that can answer. The timeout's own decision still has the deadline as its time, unless the key has later events. A timeout that sets
// itself again never waits for steps.
func (d *Decision) After(wait time.Duration, timeout any) {
	m, err := d.timeout(timeout)
	d.add(effect{value: Timer{After: max(0, wait), Timeout: timeout}, message: m}, err)
}

// Cancel removes the timeout that [Decision.After] has set for the type T, if the key has one.
func (d *Decision) Cancel[T any]() {
	var timeout T
	m, err := d.timeout(timeout)
	d.add(effect{value: Cancelled{Timeout: timeout}, message: m}, err)
}

func (d *Decision) timeout(value any) (message, error) {
	h := d.def.handler(kindTimeout, "", reflect.TypeOf(value))
	if h == nil {
		return message{}, fmt.Errorf("%T is not a timeout of %s: add it with Timeout", value, d.def.name)
	}
	data, err := marshal(value)
	return message{Kind: kindTimeout, ID: d.nextID(), Cause: d.CommandID, Type: h.name, Name: h.name, Data: data}, err
}

// nextID returns the id for the next effect. It contains the time, because the id of this command can be used again after it is forgotten.
func (d *Decision) nextID() string {
	return ownID(d.def.name, d.Key, d.CommandID, strconv.FormatInt(d.Time.UnixMilli(), 10), strconv.Itoa(len(d.effects)))
}

func (d *Decision) add(e effect, err error) {
	if e.encoded == nil {
		e.message.Metadata = d.metadata
	}
	d.size += len(e.encoded) + len(e.message.Data) + e.message.Metadata.size()
	if err == nil && d.size > maxDecisionBytes {
		err = fmt.Errorf("the decision has more than %d bytes: keep large data elsewhere, and record its address", maxDecisionBytes)
	}
	d.mistake = cmp.Or(d.mistake, err)
	if d.mistake == nil {
		d.effects = append(d.effects, e)
	}
}

// invocation is a call of a function that decides.
type invocation struct {
	run   func(state any, d *Decision, input any) error
	input any
}

// invocations returns the calls that make up a key's decision about a message.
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

// decide runs invocations until one is rejected or fails. Each invocation sees the state after the previous one.
func (d *Decision) decide(s *snapshot, invocations ...invocation) (rejection, failure error) {
	for _, next := range invocations {
		if rejection, failure = d.invoke(next, s); rejection != nil || failure != nil {
			break
		}
	}
	return rejection, failure
}

// invoke runs an invocation, and applies the recorded events to the snapshot. After a rejection the snapshot is unchanged. After a failure it
// must not be used any more.
func (d *Decision) invoke(next invocation, s *snapshot) (rejection, failure error) {
	d.Version = s.Version
	d.version = s.Version
	if d.Time.Before(s.Time) {
		d.Time = s.Time
	}
	defer recoverTo(&failure)
	earlier := len(d.effects)
	if rejection = next.run(s.State, d, next.input); errors.Is(rejection, plan.ErrTemporary) {
		return nil, rejection
	}
	if d.mistake != nil {
		return nil, d.mistake
	}
	if rejection != nil {
		d.refusal = reject(rejection) // here, because the methods of the error can panic
		return rejection, nil
	}
	for _, effect := range d.effects[earlier:] {
		if e, ok := effect.value.(Event); ok {
			if err := s.apply(d.def, e); err != nil {
				return nil, err
			}
		}
	}
	return nil, nil
}
