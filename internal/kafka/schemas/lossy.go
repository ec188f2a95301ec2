package schemas

import (
	"github.com/leatlog/leat/topology/serde"
)

// Lossy is a default serde that would lose a part of what a serde with a schema has read. Its Check keeps it out of stores and
// internal topics, see serde.Check.
type Lossy[T any] struct {
	serde.Serde[T]
	Err error
}

// Check returns Err.
func (s Lossy[T]) Check() error { return s.Err }
