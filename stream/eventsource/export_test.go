package eventsource

import "reflect"

// NewOfType is [New] for a state type that is made at run time.
func NewOfType(name string, state reflect.Type) *Entity[any] {
	return &Entity[any]{newDefinition(name, state, nil)}
}
