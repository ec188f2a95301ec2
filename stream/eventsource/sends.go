package eventsource

import (
	"fmt"
	"reflect"
)

// Sends lets the entity send commands of type C to the entity target with [Decision.Send], without a function for their outcomes. Use it for
// commands that you expect to be accepted, such as giving a reservation back. If one is refused after all, the app reports that in its log, in a metric
// and in the console, with both keys and the reason.
//
// A deploy can replace Sends by [Entity.Outcome] and back, also while commands are under way. Both entities must be passed to the same call of [Add].
func (e *Entity[S]) Sends[C any](target AnyEntity) *Entity[S] {
	name, command := target.definition().name, storedName(reflect.TypeFor[C]())
	return e.Outcome(target, func(_ S, d *Decision, o Outcome[C]) error {
		if o.Err != nil {
			d.refused = fmt.Errorf("key %.100q of %s has refused the command %s: %w: to handle that, replace Sends by Outcome", o.Key, name, command, o.Err)
		}
		return nil
	})
}
