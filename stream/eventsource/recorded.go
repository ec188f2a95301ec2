package eventsource

import (
	"maps"
	"reflect"
	"time"
)

// Recorded is an event of type E together with its time and metadata. The functions of [Entity.Event],
// [Entity.Upgrade] and [Entity.React] can take a Recorded[E] in place of an E:
//
//	accounts.Event(func(a Account, e eventsource.Recorded[Deposited]) Account {
//		return Account{Balance: a.Balance + e.Data.Amount, LastActivity: e.Time}
//	})
//
// That doesn't change what is stored, so it also works for past events. In a test, pass a Recorded to [Given] or
// [Scenario.When]. See [Event] for the fields.
type Recorded[E any] struct {
	Version  int64
	Key      string
	Time     time.Time
	Command  string
	Cause    string
	Metadata Metadata
	Data     E
}

// anyRecorded is implemented by every instantiation of [Recorded].
type anyRecorded interface {
	dataType() reflect.Type
	toEvent() Event
	// fromEvent converts an Event to the receiver's type.
	fromEvent(Event) any
}

func (Recorded[E]) dataType() reflect.Type { return reflect.TypeFor[E]() }

func (r Recorded[E]) toEvent() Event {
	return Event{Version: r.Version, Key: r.Key, Time: r.Time, Command: r.Command, Cause: r.Cause, Metadata: r.Metadata, Data: r.Data}
}

// fromEvent copies the metadata, because the events of a decision share one map, and a state may keep and change it.
func (Recorded[E]) fromEvent(e Event) any {
	return Recorded[E]{e.Version, e.Key, e.Time.UTC(), e.Command, e.Cause, maps.Clone(e.Metadata), e.Data.(E)}
}

// eventParameter examines the parameter through which a user's function takes an event. It returns the type of the
// event's data, and a function that makes the argument.
func eventParameter(parameter reflect.Type) (data reflect.Type, argument func(Event) any) {
	if r, ok := reflect.New(parameter).Interface().(anyRecorded); ok {
		return r.dataType(), r.fromEvent
	}
	return parameter, func(e Event) any { return e.Data }
}
