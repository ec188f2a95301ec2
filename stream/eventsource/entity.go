package eventsource

import (
	"fmt"
	"reflect"
	"slices"
	"time"

	"github.com/leatlog/leat/internal/engine/shape"
	"github.com/leatlog/leat/state"
	"github.com/leatlog/leat/stream/internal/encoded"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// Entity defines a kind of event-sourced things, such as accounts. Each of them has a key, a sequence of events, and a state of
// type S that results from these. The state before the first event is the zero value.
//
// The methods that add functions return the entity, so that they can be chained. Call them before you use it. From then on it is
// safe for concurrent use. [topology.Topology.Build] reports mistakes in the definition.
//
// Commands, events and the state are stored as JSON. A command or event is recognized by the name of its Go type. To rename a type,
// or to tell two types with the same name apart, give it a method:
//
//	func (MoneyDeposited) StoredName() string { return "Deposited" }
//
// The functions must not use clocks, randomness or I/O, because they run again after a crash. [Decision] has the time.
type Entity[S any] struct{ def *definition }

// AnyEntity is an [Entity] with any type of state.
type AnyEntity interface{ definition() *definition }

func (e *Entity[S]) definition() *definition { return e.def }

// definition is an [Entity] without its type parameter. States, commands and events are kept in interfaces here, so that programs do
// not compile this code again for each of their types.
type definition struct {
	name       string
	state      reflect.Type
	version    int
	remember   time.Duration
	partitions int32
	maxParked  int
	formerApp  string
	// wantedPartitions is 0 if partitions is only the default.
	wantedPartitions int32

	events   map[string]*eventType // by stored name
	handlers map[route]*handler
	// upgradedFrom has, for each type of events, the types with an upgrade to it.
	upgradedFrom map[string][]string
	// targets are the entities that get the commands of Decision.Send.
	targets   map[reflect.Type]*definition
	reactions []reaction
	history   *encoded.Store
	mistakes  []string
	// expected has the arguments of Entity.Expect, by the stored name of the type.
	expected map[string][]topology.Expectation

	stateShape uint32 // see shapeOf
	strictness map[reflect.Type]*strictness
}

// eventType is a type of events. It has either evolve or upgrades.
type eventType struct {
	dataType
	evolve   func(state any, e Event) any
	upgrades []upgrade
}

// route selects the handler of a message. other is the name of the entity that has recorded an event or decided about a command.
type route struct {
	kind        kind
	other, name string
}

// handler is a function that makes a decision.
type handler struct {
	dataType
	other *definition
	run   func(state any, d *Decision, input any) error
	// outcome converts the argument of a handler of outcomes.
	outcome func(Outcome[any]) any
	// call is set in a handler of results, whose dataType is that of the call.
	call *callType
}

// reaction selects events of an entity for a saga.
type reaction struct {
	source *definition
	name   string
	key    func(Event) string
}

// Option is an option of [New].
type Option func(*definition)

// Version sets the version of the functions that compute the state, 1 by default. Raise it when you change what an event does to
// the state. Each state is then computed again from its events, when it is next used. No command is decided again, and no event
// is written. A change to the fields of the state, a new upgrade and a removed field of an event have the same effect without a new version.
func Version(n int) Option { return func(d *definition) { d.version = n } }

// Remember sets for how long a command that is sent again with the same id returns its first outcome, 24 hours by default. Later
// it may count as a new command. An outcome takes about 150 bytes of state, for up to twice this time. Those of commands that were written
// to [Entity.Commands] are kept for ever, like the events.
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

// FormerApp lets this app take the entity over from the app with that id. The app does not start while that one runs. Without this
// option, it does not start at all with an entity that another app has run, because both would record events with the same versions.
func FormerApp(id string) Option { return func(d *definition) { d.formerApp = id } }

// New returns an entity without commands and events. The names of its topics begin with name.
func New[S any](name string, options ...Option) *Entity[S] {
	return &Entity[S]{newDefinition(name, reflect.TypeFor[S](), options)}
}

func newDefinition(name string, stateType reflect.Type, options []Option) *definition {
	d := &definition{
		name: name, state: stateType, version: 1, remember: 24 * time.Hour, partitions: 8, maxParked: 100_000,
		events: map[string]*eventType{}, handlers: map[route]*handler{}, targets: map[reflect.Type]*definition{},
		upgradedFrom: map[string][]string{},
		history: encoded.NewStore(state.Spec{
			Name: name + "-history", Kind: state.Events, Topic: name + "-events", KeyFormat: "string", ValueFormat: eventFormat,
		}).RoutedBy(serde.String.Name(), ownerOfEvent),
	}
	d.stateShape = shapeOf(stateType)
	for _, option := range options {
		option(d)
	}
	if d.remember < time.Millisecond {
		d.mistake("Remember has %v: it must be positive, and at least 1ms", d.remember)
	}
	if err := serde.CheckJSON(stateType); err != nil {
		d.mistake("JSON cannot keep its state: %v", err)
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

// Command adds the function that decides about commands of type C. It gets the state of the key, which it must not change, and calls
// [Decision.Record] for what happens.
//
// To reject the command, it returns an error. Nothing of the decision takes effect then, and the caller gets a [*Rejection].
func (e *Entity[S]) Command[C any](decide func(S, *Decision, C) error) *Entity[S] {
	e.def.handle(kindCommand, nil, reflect.TypeFor[C](), decide != nil, untyped(decide))
	return e
}

// Event adds the function that returns the state after an event of type E. It cannot fail, because the event has already happened. It
// may change the state that it gets and return that. To see the event's time or metadata, take a [Recorded].
func (e *Entity[S]) Event[E any](evolve func(S, E) S) *Entity[S] {
	data, argument := eventParameter(reflect.TypeFor[E]())
	t := e.def.addEvent(data, evolve != nil)
	t.evolve = func(state any, event Event) any { return evolve(as[S](state), argument(event).(E)) }
	return e
}

// Timeout adds the function that runs when a timeout of type T is due, see [Decision.After]. Callers cannot send a T.
//
// No caller waits for this function, nor for those of [Entity.Outcome], [Entity.React] and [Entity.Call]. So their errors are not rejections.
// After an error or a panic the key is parked, see [ErrParked]. To do nothing, return nil.
func (e *Entity[S]) Timeout[T any](decide func(S, *Decision, T) error) *Entity[S] {
	e.def.handle(kindTimeout, nil, reflect.TypeFor[T](), decide != nil, untyped(decide))
	return e
}

// Outcome is what became of a command that a saga has sent.
type Outcome[C any] struct {
	// Key and Command are the arguments of [Decision.Send].
	Key     string
	Command C
	// Version is the version of that key after the command, and Events are the events that the command has caused.
	Version int64
	Events  []Event
	// Err is nil if the command was accepted. Otherwise it is a [*Rejection], an [ErrFailed] or an [ErrInvalid].
	Err error
}

// Outcome lets the entity send commands of type C to the entity target with [Decision.Send]. decide gets the outcome of each of
// them, exactly once. Both entities must be passed to the same call of [Add].
func (e *Entity[S]) Outcome[C any](target AnyEntity, decide func(S, *Decision, Outcome[C]) error) *Entity[S] {
	h := e.def.handle(kindOutcome, target.definition(), reflect.TypeFor[C](), decide != nil, untyped(decide))
	h.strictness = h.other.strictnessOf(h.goType) // the outcome repeats the command, whose removed fields the target declares
	h.outcome = func(o Outcome[any]) any { return Outcome[C]{o.Key, o.Command.(C), o.Version, o.Events, o.Err} }
	if other := e.def.targets[h.goType]; other != nil && other != h.other {
		e.def.mistake("it sends %s to both %s and %s: use two types of commands", h.name, other.name, h.other.name)
	}
	e.def.targets[h.goType] = h.other
	return e
}

// React makes the entity decide about each event of type E that the entity source records from now on, exactly once. keyOf gets the key of
// the event, and returns the key of this entity that reacts, or "" for none. Both entities must be passed to the same call of [Add].
// To see the event's time or metadata, let both functions take a [Recorded].
//
// If keyOf returns an invalid key, the command of a waiting caller fails. After any other cause, the reaction is left out and reported.
func (e *Entity[S]) React[E any](source AnyEntity, keyOf func(key string, event E) string, decide func(S, *Decision, E) error) *Entity[S] {
	data, argument := eventParameter(reflect.TypeFor[E]())
	run := func(state any, d *Decision, event any) error {
		return decide(as[S](state), d, argument(event.(Event)).(E))
	}
	h := e.def.handle(kindEvent, source.definition(), data, keyOf != nil && decide != nil, run)
	key := func(event Event) string { return keyOf(event.Key, argument(event).(E)) }
	e.def.reactions = append(e.def.reactions, reaction{h.other, h.name, key})
	return e
}

func untyped[S, X any](f func(S, *Decision, X) error) func(any, *Decision, any) error {
	return func(state any, d *Decision, input any) error { return f(as[S](state), d, input.(X)) }
}

// as returns the state in an interface. nil is the zero value.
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

// check returns the mistakes of the definition, including those that show only when it is complete.
func (d *definition) check() []string {
	mistakes := slices.Concat(d.checkRemoved(), d.mistakes, d.checkUpgrades())
	for r, h := range d.handlers {
		switch r.kind {
		case kindOutcome:
			if h.other.handler(kindCommand, "", h.goType) == nil {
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

// event returns the events of a Go type, or nil.
func (d *definition) event(t reflect.Type) *eventType {
	if e := d.events[storedName(t)]; e != nil && e.goType == t {
		return e
	}
	return nil
}

// handler returns the handler for a Go type, or nil.
func (d *definition) handler(k kind, other string, t reflect.Type) *handler {
	if h := d.handlers[route{k, other, storedName(t)}]; h != nil && h.goType == t {
		return h
	}
	return nil
}
