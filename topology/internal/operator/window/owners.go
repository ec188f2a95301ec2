package window

import (
	"bytes"

	"github.com/leatlog/leat/internal/app/plan"
	"github.com/leatlog/leat/topology/internal/run"
	"github.com/leatlog/leat/topology/internal/run/stores"
)

// BoundsOwner is the plan.RowOwner of the second store of sessions and sliding windows, see [spilledSpans].
func BoundsOwner(key, row []byte) (plan.Owner, error) {
	if bounds, ok := bytes.CutPrefix(key, []byte{'b'}); ok {
		return stores.SizedKey(bounds, row)
	}
	if !bytes.Equal(key, horizonKey) {
		return plan.Owner{}, plan.ErrRowLayout
	}
	return plan.Owner{All: true}, nil
}

// SuppressionOwner is the plan.RowOwner of [Suppress].
func SuppressionOwner(key, _ []byte) (plan.Owner, error) {
	if len(key) > 0 {
		switch key[0] {
		case horizonRow:
			return plan.Owner{All: true}, nil
		case updateRow:
			return run.KeyAfter(key, 1)
		case orderRow:
			return run.KeyAfter(key, 1+8)
		}
	}
	return plan.Owner{}, plan.ErrRowLayout
}
