package run

import (
	"github.com/leatlog/leat/internal/plan"
)

// KeyAfter returns the owner of a row whose store key is an n-byte prefix followed by the record key.
func KeyAfter(key []byte, n int) (plan.Owner, error) {
	if len(key) < n {
		return plan.Owner{}, plan.ErrRowLayout
	}
	return plan.Owner{Key: NotNil(key[n:])}, nil
}
