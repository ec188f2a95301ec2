package run

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"github.com/leatlog/leat/internal/app/plan"
	"github.com/leatlog/leat/topology/serde"
)

// The store of a [Backlog] has a row for each record, under its sequence number (8):
//
//	| stream time (8) | wall time (8) | watermark (8) | timestamp (8) | key | value | header key | header value | ...
//	field: | 0 (1) | for null, or | 1 (1) | length (4) | bytes (n) |
//
// Stream time, wall time and watermark are those of its arrival.
// The last header is its stamp, as in a repartition topic. A redriven record has its count before that, see
// [plan.WithRedrives]. Numbers are big-endian, and times are in milliseconds since the Unix epoch.
const backlogHeader = 4 * 8

var errBacklogRow = errors.New("the stored row of a waiting record is missing or truncated")

// backlogRow is a parsed row. The record shares the memory of the row.
type backlogRow struct {
	streamTime, wallTime, watermark int64
	stamp                           plan.Stamp
	record                          plan.Record
	redrives                        int
}

// appendBacklogRow appends the row of a record that arrives now.
func appendBacklogRow[K, V any](row []byte, in *Inlet[K, V], r *Record[K, V], watermark int64) (_ []byte, err error) {
	for _, n := range [...]int64{in.I.Time.StreamTime(), in.I.Ctx.WallTime(), watermark, r.Time.UnixMilli()} {
		row = binary.BigEndian.AppendUint64(row, uint64(n))
	}
	if row, err = appendField(row, in.Key, r.Key, in.NoKey(r)); err != nil {
		return nil, Wrap("key", err)
	}
	if row, err = appendField(row, in.Value, r.Value, in.NoValue(r)); err != nil {
		return nil, Wrap("value", err)
	}
	return appendHeaders(row, plan.WithRedrives(r.Headers, in.I.Redrive.count()), in.I.Stamp, r.Time.UnixMilli()), nil
}

// checkWaitingSize returns an error if the row of a record is too large for the changelog of a store.
func checkWaitingSize(i *Instance, store string, row []byte) error {
	if len(row) >= largeRow {
		if size, limit := i.Ctx.RowSize(store, row); limit > 0 && size > limit {
			return fmt.Errorf("the record has %d bytes, but the changelog accepts %d: make it smaller before this operator", size, limit)
		}
	}
	return nil
}

func appendHeaders(row []byte, headers []plan.Header, stamp plan.Stamp, timestamp int64) []byte {
	last := plan.Header{Key: plan.HeaderTime, Value: plan.AppendStamp(nil, stamp, timestamp)}
	for _, h := range append(slices.Clip(headers), last) { // these serdes do not fail
		row, _ = appendField(row, serde.String, h.Key, false)
		row, _ = appendField(row, serde.Bytes, h.Value, h.Value == nil)
	}
	return row
}

func appendField[T any](dst []byte, s Serde[T], v T, null bool) ([]byte, error) {
	if null {
		return append(dst, 0), nil
	}
	return AppendSized(append(dst, 1), s, v)
}

func parseBacklogRow(row []byte) (r backlogRow, err error) {
	if len(row) < backlogHeader {
		return r, errBacklogRow
	}
	number := func(j int) int64 { return int64(binary.BigEndian.Uint64(row[8*j:])) }
	r.streamTime, r.wallTime, r.watermark, r.record.Timestamp = number(0), number(1), number(2), number(3)
	rest, ok := row[backlogHeader:], true
	field := func() (f []byte) {
		switch {
		case len(rest) == 0:
			ok = false
		case rest[0] == 0:
			rest = rest[1:]
		default:
			f, rest, ok = CutSized(rest[1:])
		}
		return f
	}
	r.record.Key, r.record.Value = field(), field()
	for len(rest) > 0 {
		r.record.Headers = append(r.record.Headers, plan.Header{Key: string(field()), Value: field()})
	}
	if !ok {
		return r, errBacklogRow
	}
	r.stamp = plan.StampOf(&r.record)
	r.record.Headers, r.redrives = plan.CutRedrives(plan.WithoutStamp(r.record.Headers))
	return r, nil
}
