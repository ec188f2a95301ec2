package plan

import "github.com/leatlog/leat/topology/serde"

// An Unpacker is a topic's value serde for which one stored record stands for any number of values. For example, an
// entity's event has no value if the reader hasn't selected its type, and several if an upgrade splits it.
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
