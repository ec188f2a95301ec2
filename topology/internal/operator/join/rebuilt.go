package join

import (
	"maps"
	"slices"

	"github.com/leatlog/leat/internal/engine/statekey"
	"github.com/leatlog/leat/topology/internal/run"
	"github.com/leatlog/leat/topology/internal/run/stores"
)

// A left or outer join owes each record a result, even across a rebuild.
//
// Suppose that a deploy widens the join from 10 to 20 minutes, and an order's payment came 15 minutes before the
// order. The previous join hasn't emitted the order, because it is still waiting for a partner. The rebuilt join has
// paired the two, but a rebuild emits nothing. The order would be lost, so the task emits such pairs when it starts.

// owedRecord identifies the records of one key for which the previous join hadn't emitted a result.
type owedRecord struct {
	timestamp int64
	isSecond  bool
}

// EmitRows implements [run.RowSource]. It emits nothing, because the join's results are a stream rather than a table.
func (j *streamJoiner[K, A, B, R]) EmitRows([]byte, func([]byte) bool) error { return nil }

// EmitDifferences implements [run.RowSource]. It emits the pairs that the rebuild found for records that were still
// waiting in the previous join. It can't be interrupted partway.
func (j *streamJoiner[K, A, B, R]) EmitDifferences(previous run.Previous, _ []byte, stop func([]byte) bool) error {
	owed, err := readOwed(previous, j.cache.Clock.Key, j.second.only != nil)
	if err != nil || stop(nil) {
		return j.cache.Broken(err)
	}
	for _, raw := range slices.Sorted(maps.Keys(owed)) {
		if err := j.emitOwed([]byte(raw), owed[raw]); err != nil {
			return err
		}
	}
	return nil
}

// readOwed returns the records for which the previous join hadn't emitted a result yet, grouped by encoded key.
func readOwed(previous run.Previous, clockKey []byte, secondWaits bool) (map[string]map[owedRecord]bool, error) {
	clock, _, err := stores.ReadClockRow(previous, clockKey)
	if err != nil {
		return nil, err
	}
	owed := map[string]map[owedRecord]bool{}
	err = previous.Scan(nil, clockKey, false, func(key, row []byte) bool {
		_, raw, _ := statekey.SplitWindowKey(key)
		eachWithoutPartner(row[min(len(row), stores.TimestampSize):], func(timestamp int64, isSecond bool) {
			wait := previous.Windows.AfterMS
			if isSecond {
				wait = previous.Windows.BeforeMS
			}
			wasEmitted := timestamp+max(0, wait) < clock.Closed
			if wasEmitted || (isSecond && !secondWaits) {
				return
			}
			if owed[string(raw)] == nil {
				owed[string(raw)] = map[owedRecord]bool{}
			}
			owed[string(raw)][owedRecord{timestamp, isSecond}] = true
		})
		return true
	})
	return owed, err
}

// emitOwed emits the pairs for the encoded key raw in which at least one record is listed in owed.
func (j *streamJoiner[K, A, B, R]) emitOwed(raw []byte, owed map[owedRecord]bool) error {
	var all joinRows[A, B]
	for _, p := range j.cache.Pages {
		stored, found, err := j.cache.Store.Get(nil, statekey.WindowKey(nil, p.Start, raw))
		if err == nil && found {
			_, err = j.cache.Decode(&j.spare, stored)
		}
		if err != nil {
			return j.cache.Broken(err)
		}
		if found {
			all.a = append(all.a, j.spare.Value.a...)
			for _, b := range j.spare.Value.b {
				all.b = insert(all.b, b)
			}
		}
	}
	if err := all.decode(j.spec.A, j.spec.B); err != nil {
		return j.cache.Broken(err)
	}
	for _, a := range all.a {
		for _, b := range between(all.b, a.timestamp-j.spec.Before, a.timestamp+j.spec.After) {
			if !owed[owedRecord{a.timestamp, false}] && !owed[owedRecord{b.timestamp, true}] {
				continue
			}
			key, err := j.spec.Key.Decode(raw)
			if err != nil {
				return j.cache.Broken(err)
			}
			j.out = run.Record[K, R]{Key: key, Value: j.spec.Both(a.value, b.value), Time: run.At(max(a.timestamp, b.timestamp))}
			if err := j.next.Send(&j.out); err != nil {
				return err
			}
		}
	}
	return nil
}
