package run

import (
	"encoding/binary"
	"fmt"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/statekey"
	"github.com/leatlog/leat/topology/internal/graph"
)

// ChangelogRows returns the operator that turns the records in a key-value table's changelog back into updates.
//
// A rescale copies a key's records to its new partition, and appends a tombstone in the previous one. Downstream, that
// tombstone could overtake the copies and remove the row. So unless owner is nil, the operator skips other tasks' keys.
func ChangelogRows(rows *AnyInput, convert plan.Convert, owner plan.RowOwner) Compile {
	return func(i *Instance, n *graph.Node) any {
		next := NextAny(i, n, rows.Records)
		decoder := decoder{input: rows, key: rows.key.decode, value: rows.value.decode}
		update := rows.Records.newRecord()
		return Sink[[]byte, []byte](func(r *Record[[]byte, []byte]) error {
			if owner != nil {
				o, err := owner(r.Key, r.Value)
				if err != nil || i.Ctx.TaskOf(o.Key) != i.Ctx.Task().Partition {
					return Broken(i, n.Name, err)
				}
			}
			encoded, err := updateIn(r, rows.value.format, convert)
			if err == nil {
				err = decoder.decode(&encoded, update)
			}
			if err != nil {
				return Broken(i, n.Name, fmt.Errorf("read the row with key %q: %w", r.Key, err))
			}
			return next.Send(update)
		})
	}
}

// updateIn returns the update that a changelog record stands for, in the current version of its type.
func updateIn(r *Record[[]byte, []byte], values Format, convert plan.Convert) (plan.Record, error) {
	update := plan.Record{Key: NotNil(r.Key), Timestamp: r.Time.UnixMilli()}
	if r.Value == nil {
		return update, nil
	}
	if len(r.Value) < statekey.TimestampSize {
		return update, plan.ErrRowLayout
	}
	update.Timestamp = int64(binary.BigEndian.Uint64(r.Value))
	value, err := convert(values, r.Value[statekey.TimestampSize:])
	update.Value = NotNil(value)
	return update, err
}
