package eventsource

import (
	"fmt"
	"reflect"
)

// Sends lets the entity send commands of type C to target with [Decision.Send], without handling their outcomes. Use
// it for commands that you expect to be accepted, such as releasing a reservation. If a command is refused anyway,
// the app counts the refusal in a metric, and shows both keys and the reason in its log and in the console.
//
// A deploy can switch between Sends and [Entity.Outcome] even while commands are in flight. Both entities must be
// passed to the same [Add] call.
func (e *Entity[S]) Sends[C any](target AnyEntity) *Entity[S] {
	name, command := target.definition().name, storedName(reflect.TypeFor[C]())
	return e.Outcome(target, func(_ S, d *Decision, o Outcome[C]) error {
		if o.Err != nil {
			d.refused = fmt.Errorf("key %.100q of %s has refused the command %s: %w: to handle that, replace Sends by Outcome", o.Key, name, command, o.Err)
		}
		return nil
	})
}
