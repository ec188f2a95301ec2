package window

import (
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/slicing"
	"github.com/leatlog/leat/internal/plan/statekey"
	"github.com/leatlog/leat/topology/internal/run"
	"github.com/leatlog/leat/topology/internal/run/stores"
)

// IndexOwner tells a rescale which key owns a row in a windowed aggregation's index store. See [spilledSpans] and
// pieces.go for the layouts.
func IndexOwner(key, row []byte) (plan.Owner, error) {
	if len(key) > 0 {
		switch key[0] {
		case horizonKey[0], positionRow:
			return plan.Owner{All: true}, nil
		case 'b':
			return stores.SizedKey(key[1:], row)
		case currentRow:
			return run.KeyAfter(key, 1)
		case pieceRow, endRow:
			if p, err := parsePiece(key); err == nil {
				return plan.Owner{Key: run.NotNil([]byte(p.key))}, nil
			}
		}
	}
	return plan.Owner{}, plan.ErrRowLayout
}

// SliceOwner tells a rescale which key owns a row in a store of slices.
func SliceOwner(key, _ []byte) (plan.Owner, error) {
	if start, _, _ := statekey.SplitWindowKey(key); start == stores.ClockRowStart {
		return plan.Owner{All: true}, nil
	}
	_, _, own, ok := slicing.SplitKey(key)
	if !ok {
		return plan.Owner{}, plan.ErrRowLayout
	}
	return plan.Owner{Key: own}, nil
}

// SuppressionOwner tells a rescale which key owns a row in the store of a [Suppress].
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
