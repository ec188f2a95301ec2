package eventsource

import (
	"fmt"
	"reflect"
	"slices"
	"time"

	"github.com/leatlog/leat/internal/plan/shape"
	"github.com/leatlog/leat/stream/internal/entity/catalog"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// Entity defines a kind of event-sourced object, such as an account. Each instance has a key, a sequence of events,
// and a state of type S that is computed from the events. The initial state is the zero value.
//
// The methods that register handlers return the entity, so they can be chained. Register all handlers before using
// the entity. After that, it is safe for concurrent use. [topology.Topology.Build] reports mistakes in the definition.
//
// Commands, events and the state are stored as JSON. Commands and events are identified by their Go type names. To
// rename a type, or to distinguish two types with the same name, give it a StoredName method:
//
//	func (MoneyDeposited) StoredName() string { return "Deposited" }
//
// Handlers may run again after a crash, so they must not use clocks, randomness or I/O. Use [Decision.Time] for the
// current time.
type Entity[S any] struct{ def *definition }

// AnyEntity is an [Entity] with any type of state.
type AnyEntity interface{ definition() *definition }

func (e *Entity[S]) definition() *definition { return e.def }

// definition is the non-generic implementation of [Entity]. It holds states, commands and events as interface values,
// so that its code is compiled once rather than for each user type.
type definition struct {
	name       string
	state      reflect.Type
	version    int
	remember   time.Duration
	partitions int32
	maxParked  int
	formerApp  string
	// wantedPartitions is the count set with the Partitions option, or 0 if the option wasn't used.
	wantedPartitions int32

	events   map[string]*eventType // by stored name
	handlers map[route]*handler
	// upgradedFrom maps each event type to the older types that are upgraded directly to it.
	upgradedFrom map[string][]string
	// targets maps each command type that Decision.Send accepts to the receiving entity.
	targets   map[reflect.Type]*definition
	reactions []*handler // the handlers for other entities' events, in the order of their registration
	history   *rawStore
	mistakes  []string
	// expected holds the expectations passed to Entity.Expect, keyed by stored type name.
	expected map[string][]topology.Expectation

	stateShape uint32 // checksum of the state type's fields
	strictness map[reflect.Type]*strictness
}

// eventType is a registered event type. A type that is still recorded has an evolve function, which applies it to the
// state. A retired type has upgrades instead.
type eventType struct {
	dataType
	evolve   func(state any, e Event) any
	upgrades []upgrade
}

// route is the lookup key for a message's handler. For events and outcomes, other names the entity that sent the
// message.
type route struct {
	kind        kind
	other, name string
}

// handler wraps a user function that makes a [Decision] in response to one type of message.
type handler struct {
	dataType
	other *definition
	run   func(state any, d *Decision, input any) error
	// outcome converts an untyped Outcome to the Outcome[C] that the user's function expects. Only outcome handlers set
	// it.
	outcome func(Outcome[any]) any
	// call is set only in handlers for call results. dataType then describes the call's request.
	call *callType
	// key is set only in handlers for the events of other. It chooses the saga key that receives each event.
	key func(Event) string
}

// Option configures an entity. Pass options to [New].
type Option func(*definition)

// Version sets the version of the entity's event handlers. The default is 1. Raise it when you change how an event
// affects the state. Each key's state will then be recomputed from its events on next use. No commands are rerun, and
// no events are written.
//
// You don't need to raise the version when you change the state's fields, add an upgrade, or remove a field from an
// event. Leat detects those changes itself. If you forget to raise it, the app reports the problem "drifted-state" once
// it samples an affected key.
func Version(n int) Option { return func(d *definition) { d.version = n } }

// Remember sets how long commands are deduplicated by ID. The default is 24 hours. Within this period, a retry
// returns the original outcome. A later retry may be treated as a new command.
//
// Each outcome takes about 150 bytes of state, and is kept for up to twice the period. The outcomes of commands
// written to [Entity.Commands] are kept forever.
func Remember(period time.Duration) Option { return func(d *definition) { d.remember = period } }

// Partitions sets the entity's partition count, which limits how many workers can share its keys. Without the option,
// new topics get 8 partitions and existing topics keep theirs.
//
// To grow, raise n to a multiple of the present count, stop the app, and start it with --rescale n. Without that flag,
// the app will refuse to start. See docs/guides/rescale.md. Partitions can't be removed, so a lower n only logs a warning.
func Partitions(n int32) Option {
	return func(d *definition) {
		d.partitions = n
		d.wantedPartitions = n
	}
}

// FormerApp lets this app take over the entity from the app with the given ID, which must be stopped first. Without
// this option, an app refuses to start with an entity that another app has run, because the two apps could record
// conflicting events.
func FormerApp(id string) Option { return func(d *definition) { d.formerApp = id } }

// New returns an entity with no handlers yet. name is used as the prefix of the entity's topic names.
func New[S any](name string, options ...Option) *Entity[S] {
	return &Entity[S]{newDefinition(name, reflect.TypeFor[S](), options)}
}

func newDefinition(name string, stateType reflect.Type, options []Option) *definition {
	d := &definition{
		name: name, state: stateType, version: 1, remember: 24 * time.Hour, partitions: 8, maxParked: 100_000,
		events: map[string]*eventType{}, handlers: map[route]*handler{}, targets: map[reflect.Type]*definition{},
		upgradedFrom: map[string][]string{}, expected: map[string][]topology.Expectation{}, strictness: map[reflect.Type]*strictness{},
		history: newRawStore(catalog.HistoryStore(name), ownerOfEvent),
	}
	d.stateShape = shapeOf(stateType)
	for _, option := range options {
		option(d)
	}
	if d.remember < time.Millisecond {
		d.mistake("Remember is %v: it must be positive, and at least 1ms", d.remember)
	}
	if err := serde.CheckJSON(stateType); err != nil {
		d.mistake("its state can't be stored as JSON: %s", withoutTagAdvice(err))
	}
	if field := shape.Omitted(stateType, "json()"); field != "" {
		d.mistake(`the field %s of its state has the tag json:"-", so it would be empty after a restart: remove the tag, `+
			"and answer requests with another type", field)
	}
	return d
}

func (d *definition) mistake(format string, arguments ...any) {
	d.mistakes = append(d.mistakes, fmt.Sprintf(format, arguments...))
}

// Command registers the handler for commands of type C. The handler receives the key's current state, and calls
// [Decision.Record] to record events. Only events change the state: if the handler modifies it through a map, slice or
// pointer, Leat undoes the modification and shows a hint.
//
// To reject the command, return an error. The whole decision is then discarded, and the caller receives a
// [*Rejection].
func (e *Entity[S]) Command[C any](decide func(S, *Decision, C) error) *Entity[S] {
	e.def.handle(kindCommand, nil, reflect.TypeFor[C](), decide != nil, untyped(decide))
	return e
}

// Event registers the handler that applies events of type E to the state. The handler can't fail, because the event
// has already happened. It may modify the state in place and return it. To see the event's time or metadata, accept a
// [Recorded].
func (e *Entity[S]) Event[E any](evolve func(S, E) S) *Entity[S] {
	data, argument := eventParameter(reflect.TypeFor[E]())
	t := e.def.addEvent(data, evolve != nil)
	t.evolve = func(state any, event Event) any { return evolve(as[S](state), argument(event).(E)) }
	return e
}

// Timeout registers the handler for timeouts of type T; see [Decision.After]. Clients can't send a T.
//
// No caller is waiting for this handler, so an error is not a rejection. If the handler returns an error or panics,
// the key is parked; see [ErrParked]. To ignore the timeout, return nil. The same rules apply to the handlers passed
// to [Entity.Outcome], [Entity.React] and [Entity.Call].
func (e *Entity[S]) Timeout[T any](decide func(S, *Decision, T) error) *Entity[S] {
	e.def.handle(kindTimeout, nil, reflect.TypeFor[T](), decide != nil, untyped(decide))
	return e
}

// Outcome is the result of a command that a saga sent with [Decision.Send].
type Outcome[C any] struct {
	// Key and Command are the arguments of [Decision.Send], which says when an invalid Command is left out.
	Key     string
	Command C
	// Version is the target key's version after the command, and Events lists the events that the command recorded.
	Version int64
	Events  []Event
	// Err is nil if the command was accepted. Otherwise it is a [*Rejection], an [ErrFailed] or an [ErrInvalid].
	Err error
}

// Outcome lets the entity send commands of type C to target with [Decision.Send]. decide receives each command's
// outcome exactly once. Both entities must be passed to the same [Add] call.
func (e *Entity[S]) Outcome[C any](target AnyEntity, decide func(S, *Decision, Outcome[C]) error) *Entity[S] {
	h := e.def.handle(kindOutcome, target.definition(), reflect.TypeFor[C](), decide != nil, untyped(decide))
	h.strictness = h.other.strictnessOf(h.goType) // the outcome includes the command, so use the target's Removed fields
	h.outcome = func(o Outcome[any]) any { return Outcome[C]{o.Key, o.Command.(C), o.Version, o.Events, o.Err} }
	if other := e.def.targets[h.goType]; other != nil && other != h.other {
		e.def.mistake("it sends %s to both %s and %s: use two types of commands", h.name, other.name, h.other.name)
	}
	e.def.targets[h.goType] = h.other
	return e
}

// React subscribes the entity to the events of type E that source records from now on. keyOf receives each event and
// its key, and returns the key in this entity that should react, or "" to ignore the event. decide then handles the
// event exactly once. To see the event's time or metadata, make both functions accept a [Recorded]. Both entities
// must be passed to the same [Add] call.
//
// If keyOf returns an invalid key and a client is waiting for the command that recorded the event, the command fails.
// If no client is waiting, the reaction is skipped and reported.
func (e *Entity[S]) React[E any](source AnyEntity, keyOf func(key string, event E) string, decide func(S, *Decision, E) error) *Entity[S] {
	data, argument := eventParameter(reflect.TypeFor[E]())
	run := func(state any, d *Decision, event any) error {
		return decide(as[S](state), d, argument(event.(Event)).(E))
	}
	h := e.def.handle(kindEvent, source.definition(), data, keyOf != nil && decide != nil, run)
	h.key = func(event Event) string { return keyOf(event.Key, argument(event).(E)) }
	e.def.reactions = append(e.def.reactions, h)
	return e
}

func untyped[S, X any](f func(S, *Decision, X) error) func(any, *Decision, any) error {
	return func(state any, d *Decision, input any) error { return f(as[S](state), d, input.(X)) }
}

// as converts state to an S. It returns the zero value if state is nil.
func as[S any](state any) S {
	s, _ := state.(S)
	return s
}

func (d *definition) handle(k kind, other *definition, t reflect.Type, given bool, run func(any, *Decision, any) error) *handler {
	h := &handler{dataType: d.typeOf(t), other: other, run: run}
	r := route{kind: k, name: h.name}
	if other != nil {
		r.other = other.name
	}
	d.checkNew(h.dataType, given, d.handlers[r] != nil)
	d.handlers[r] = h
	return h
}

func (d *definition) addEvent(t reflect.Type, given bool) *eventType {
	e := &eventType{dataType: d.typeOf(t)}
	d.checkNew(e.dataType, given, d.events[e.name] != nil)
	d.events[e.name] = e
	return e
}

func (d *definition) checkNew(t dataType, given, taken bool) {
	if !given {
		d.mistake("the function for %s is nil", t.name)
	}
	if taken {
		d.mistake("it has two functions for %s: remove one, or give one of the types a method StoredName", t.name)
	}
}

// check returns all mistakes in the definition. Call it after all handlers are registered.
func (d *definition) check() []string {
	mistakes := slices.Concat(d.checkRemoved(), d.mistakes, d.checkUpgrades())
	for r, h := range d.handlers {
		switch r.kind {
		case kindOutcome:
			if h.other.handler(kindCommand, h.goType) == nil {
				mistakes = append(mistakes, fmt.Sprintf("it sends %s to %s, which has no such command: add it there with Command", h.name, r.other))
			}
		case kindEvent:
			if e := h.other.event(h.goType); e == nil || e.evolve == nil {
				mistakes = append(mistakes, fmt.Sprintf("it reacts to %s, which %s does not record: add it there with Event", h.name, r.other))
			}
		}
	}
	return mistakes
}

// event returns the event type registered for t, or nil.
func (d *definition) event(t reflect.Type) *eventType {
	if e := d.events[storedName(t)]; e != nil && e.goType == t {
		return e
	}
	return nil
}

// handler returns the handler for a Go type, or nil.
func (d *definition) handler(k kind, t reflect.Type) *handler {
	if h := d.handlers[route{k, "", storedName(t)}]; h != nil && h.goType == t {
		return h
	}
	return nil
}
