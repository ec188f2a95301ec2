package plan

import "github.com/leatlog/leat/topology/serde"

// An Unpacker is a value serde that can decode one stored record into zero, one or several values. An entity's events
// topic uses one: an event yields no value if the reader hasn't selected its type, and several values if an upgrade
// splits the event.
//
// Readers pass each value on as a record of its own. The serde's Decode must fail unless there is exactly one value.
type Unpacker[V any] interface {
	// Unpack returns the values of a record, in order.
	Unpack(src []byte) ([]V, error)
	// Unpacked returns the serde for these values in stores and internal topics.
	Unpacked() serde.Serde[V]
	// Check returns an error if the program has made a mistake in creating the serde.
	Check() error
}
