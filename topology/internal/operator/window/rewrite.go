package window

import (
	"bytes"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/topology/internal/run"
	"github.com/leatlog/leat/topology/internal/run/stores"
)

// PieceValues returns the [plan.Rewriter] for the index of a sliced aggregation. See pieces.go for the layout.
func PieceValues(aggregates run.Format) plan.Rewriter {
	return func(key, row []byte, convert plan.Convert) ([]byte, error) {
		var start int
		switch {
		case bytes.HasPrefix(key, []byte{currentRow}):
			start = min(8, len(row))
		case !bytes.HasPrefix(key, []byte{pieceRow}):
			return row, nil
		}
		if piece := row[start:]; len(piece) == 0 || bytes.HasPrefix(piece, failedRow) {
			return row, nil
		}
		return stores.RewriteFrom(row, start+stores.TimestampSize, aggregates, convert)
	}
}

// SuppressedValues returns the [plan.Rewriter] for the store of a [Suppress].
func SuppressedValues(values run.Format) plan.Rewriter {
	return func(key, row []byte, convert plan.Convert) ([]byte, error) {
		if !bytes.HasPrefix(key, []byte{updateRow}) {
			return row, nil
		}
		e := stores.EditRow(row, convert)
		header := e.Keep(suppressedHeader)
		if isNull := header[suppressedHeader-1] == 1; !isNull {
			e.ConvertRest(values)
		}
		return e.Result()
	}
}
