package eventsource

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"strings"
	"time"
)

// T is the part of testing.TB that [Given] needs.
type T interface {
	Helper()
	Fatalf(format string, arguments ...any)
}

// Scenario is a given-when-then test for one key of an entity. It runs the entity's handlers as an app would, but
// without a cluster.
type Scenario[S any] struct {
	t        T
	def      *definition
	key      string
	time     time.Time
	metadata Metadata
	snapshot snapshot
	// history holds the encoded events that the snapshot includes.
	history [][]byte
	// effects and rejection are the result of the last When.
	effects   []any
	rejection error
}

// Given starts a test with a key whose history consists of the given events. These may include old types that
// [Entity.Upgrade] converts. To set an event's time or metadata, wrap it in a [Recorded]. By default, an event
// inherits the previous event's time, and the first event has the zero time.
//
//	eventsource.Given(t, accounts, Deposited{10}).When(Withdraw{4}).Then(Withdrawn{4})
//	eventsource.Given(t, accounts, Deposited{10}).When(Withdraw{30}).ThenRejected(InsufficientFunds{Balance: 10})
//
// The test stops at the first mismatch. You can chain another When after Then. To test how entities work together,
// use package streamtest with [Entity.Commands] and [Entity.Events].
func Given[S any](t T, entity *Entity[S], events ...any) *Scenario[S] {
	t.Helper()
	s := &Scenario[S]{t: t, def: entity.def, key: "key", time: time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC)}
	if mistakes := s.def.check(); len(mistakes) > 0 {
		t.Fatalf("the entity %s has mistakes:\n\t%s", s.def.name, strings.Join(mistakes, "\n\t"))
		return s
	}
	for _, data := range events {
		e := s.eventOf(data, s.snapshot.Time)
		e.Version = s.snapshot.Version + 1
		encoded, err := json.Marshal(e)
		if err == nil {
			err = s.snapshot.applyStored(s.def, encoded)
		}
		if err != nil {
			t.Fatalf("given %s: %v", describe(data), err)
			return s
		}
		s.history = append(s.history, encoded)
	}
	s.checkPurity()
	return s
}

// eventOf builds an Event from a plain value or a [Recorded]. The event's time defaults to at.
func (s *Scenario[S]) eventOf(value any, at time.Time) Event {
	e := Event{Data: value}
	if r, ok := value.(anyRecorded); ok {
		e = r.toEvent()
	}
	e.Type = storedName(reflect.TypeOf(e.Data))
	e.Key = cmp.Or(e.Key, s.key)
	if e.Time.IsZero() {
		e.Time = at
	}
	if e.Metadata == nil {
		e.Metadata = s.metadata
	}
	return e
}

// Meta sets an entry in the [Metadata] of the following decisions.
func (s *Scenario[S]) Meta(name, value string) *Scenario[S] {
	s.metadata = s.metadata.with(name, value)
	return s
}

// For sets the key of the following decisions, "key" by default.
func (s *Scenario[S]) For(key string) *Scenario[S] {
	s.key = key
	return s
}

// At sets the time of the following decisions. By default it is the start of the year 2000.
func (s *Scenario[S]) At(at time.Time) *Scenario[S] {
	s.time = at
	return s
}

// When runs the handler for input, which can be a command, a timeout, an [Outcome], a [Result], or an event that the
// entity reacts to. An event may be wrapped in a [Recorded]. The test fails if the handler modifies the state
// directly, or if folding the events a second time gives a different state.
func (s *Scenario[S]) When(input any) *Scenario[S] {
	s.t.Helper()
	h, k := s.def.handlerOf(input)
	if h == nil {
		s.t.Fatalf("when %s: %s has no function for this type", describe(input), s.def.name)
		return s
	}
	d := &Decision{Key: s.key, Time: s.time, CommandID: "command", def: s.def, metadata: s.metadata}
	only := invocation{h.run, input}
	if k == kindEvent {
		e := s.eventOf(input, s.time)
		only.input = e
		if r, ok := input.(anyRecorded); ok {
			d.Sender = r.toEvent().Key
		}
		d.metadata = e.Metadata
	}
	rejection, failure := d.decide(&s.snapshot, s.refuseModification, only)
	if failure != nil {
		s.t.Fatalf("when %s: %v", describe(input), failure)
		return s
	}
	s.effects = nil
	s.rejection = rejection
	if rejection != nil {
		return s
	}
	for _, effect := range d.effects {
		if _, ok := effect.value.(Event); ok {
			copies, _ := s.def.decodeEvent(effect.encoded) // the decision has already decoded the same bytes
			effect.value = copies[0].Data
			s.history = append(s.history, effect.encoded)
		}
		s.effects = append(s.effects, effect.value)
	}
	s.checkPurity()
	return s
}

// refuseModification fails the test of a handler that has modified the state. An app would undo the modification, but
// its author probably expects it to last.
func (s *Scenario[S]) refuseModification() error {
	modified := s.snapshot.State
	s.snapshot = s.fold()
	return fmt.Errorf("the function has changed the state from %s to %s: record an event instead, and change the state in the event's handler",
		describe(s.snapshot.State), describe(modified))
}

// fold computes the state from all events so far.
func (s *Scenario[S]) fold() (fresh snapshot) {
	s.t.Helper()
	for _, encoded := range s.history {
		if err := fresh.applyStored(s.def, encoded); err != nil {
			s.t.Fatalf("apply %s again: %v", encoded, err)
			break
		}
	}
	return fresh
}

// checkPurity fails the test if a fresh fold differs from the scenario's state.
func (s *Scenario[S]) checkPurity() {
	s.t.Helper()
	cached, err := s.snapshot.encode(s.def)
	if err != nil { // a valid history can pass through a state that can't be encoded
		return
	}
	if err := s.def.checkDrift(cached.json, s.fold().State); err != nil {
		s.t.Fatalf("entity %s, key %q: %v: event handlers must not depend on the clock, random numbers, global variables or the order of a map",
			s.def.name, s.key, err)
	}
	if s.snapshot.stale {
		s.snapshot = s.fold()
	}
}

// handlerOf returns the handler that accepts input's type, or nil. If several handlers match, the command handler
// wins.
func (d *definition) handlerOf(input any) (found *handler, k kind) {
	for r, h := range d.handlers {
		if event, ok := input.(anyRecorded); ok && r.kind == kindEvent && event.dataType() == h.goType {
			return h, kindEvent
		}
		takes := h.goType
		if r.kind == kindOutcome {
			takes = reflect.TypeOf(h.outcome(Outcome[any]{Command: reflect.Zero(h.goType).Interface()}))
		} else if r.kind == kindResult {
			takes = reflect.TypeOf(h.call.result(Result[any, any]{}))
		}
		if takes == reflect.TypeOf(input) && (found == nil || r.kind == kindCommand) {
			found = h
			k = r.kind
		}
	}
	return found, k
}

// Then checks that the decision has exactly these effects, in this order: events, and for sagas also [Sent], [Called], [Timer]
// and [Cancelled]. Values are equal if they have the same type and the same JSON.
func (s *Scenario[S]) Then(effects ...any) *Scenario[S] {
	s.t.Helper()
	if s.rejection != nil {
		s.t.Fatalf("the command was rejected: %v\nwant: %s", s.rejection, describe(effects...))
	} else if got, want := describe(s.effects...), describe(effects...); got != want {
		s.t.Fatalf("the decision has unexpected effects\n got: %s\nwant: %s", got, want)
	}
	return s
}

// ThenRejected checks that the command was rejected with an error that is or wraps want, or that has the same type and text.
func (s *Scenario[S]) ThenRejected(want error) *Scenario[S] {
	s.t.Helper()
	if s.rejection == nil {
		s.t.Fatalf("the command was accepted: %s\nwant the rejection: %v", describe(s.effects...), want)
	} else if got, wanted := reject(s.rejection), reject(want); !reflect.DeepEqual(got.innermost, wanted.innermost) && !errors.Is(s.rejection, want) {
		s.t.Fatalf("the command was rejected with an unexpected error\n got: %s%s %s\nwant: %s%s %s", got.Type, got.Data, got.Reason, wanted.Type, wanted.Data, wanted.Reason)
	}
	return s
}

// State returns the state after all events so far.
func (s *Scenario[S]) State() S { return as[S](s.fold().State) }

// describe formats values, including their type names, for comparisons and failure messages.
func describe(values ...any) string {
	if len(values) == 0 {
		return "nothing"
	}
	var texts []string
	for _, value := range values {
		switch v := value.(type) {
		case Sent:
			texts = append(texts, fmt.Sprintf("send %s to %q", describe(v.Command), v.Key))
		case Timer:
			texts = append(texts, fmt.Sprintf("%s after %v%s", describe(v.Timeout), v.After, describeName(v.Name)))
		case Called:
			texts = append(texts, "call "+describe(v.Call))
		case Cancelled:
			if v.Name != "" {
				texts = append(texts, fmt.Sprintf("cancel %q", v.Name))
			} else {
				texts = append(texts, fmt.Sprintf("cancel %T", v.Timeout))
			}
		default:
			encoded, _ := marshal(v) // the decision has already encoded its effects successfully
			texts = append(texts, fmt.Sprintf("%T%s", v, encoded))
		}
	}
	return strings.Join(texts, ", ")
}

func describeName(timeoutName string) string {
	if timeoutName == "" {
		return ""
	}
	return fmt.Sprintf(" as %q", timeoutName)
}
