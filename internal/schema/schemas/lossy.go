package schemas

import (
	"github.com/leatlog/leat/topology/serde"
)

// Lossy wraps a default serde that can't preserve everything a schema-based serde has decoded. Its Check method
// fails, which keeps it from being used for stores and internal topics. See serde.Check.
type Lossy[T any] struct {
	serde.Serde[T]
	Err error
}

// Check returns Err.
func (s Lossy[T]) Check() error { return s.Err }
