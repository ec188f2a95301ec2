package join

import (
	"cmp"
	"maps"
	"slices"

	"github.com/leatlog/leat/internal/plan/statekey"
	"github.com/leatlog/leat/topology/internal/run"
	"github.com/leatlog/leat/topology/internal/run/stores"
)

// A left or outer join owes each record a result, even across a rebuild.
//
// Suppose that a deploy fixes a filter that has rejected an order's payment. The previous join hasn't emitted the
// order, because it is still waiting for a partner. The rebuilt join has
// paired the two, but a rebuild emits nothing. The order would be lost, so the task emits such pairs when it starts.
//
// A rebuild can also give up on a record before the previous join has. Suppose that an unpaid order is due at 12:10, and the
// previous program stops at 12:09. If only the new program's filter accepts a record from 12:11, that record fires the order's
// timer in the rebuild. So the rebuild keeps such rows, and the task emits the order as unmatched when it starts.

// owedRecord identifies the records of one key for which the previous join hadn't emitted a result.
type owedRecord struct {
	timestamp int64
	isSecond  bool
}

// EmitRows implements [run.RowSource]. It emits nothing, because the join's results are a stream rather than a table.
func (j *streamJoiner[K, A, B, R]) EmitRows([]byte, func([]byte) bool) error { return nil }

// EmitDifferences implements [run.RowSource]. It emits the results that the rebuild has computed for records that were
// still waiting in the previous join. It can't be interrupted partway.
func (j *streamJoiner[K, A, B, R]) EmitDifferences(previous run.Previous, _ []byte, stop func([]byte) bool) error {
	owed, firstEnd, err := j.readOwed(previous)
	if err != nil || stop(nil) {
		return j.cache.Broken(err)
	}
	for _, raw := range slices.Sorted(maps.Keys(owed)) {
		if err := j.emitOwed([]byte(raw), owed[raw]); err != nil {
			return err
		}
	}
	if firstEnd >= j.cache.Clock.Time-j.spec.Grace {
		return nil
	}
	return stores.EachRow(j.cache.I, j.cache.Operator, j.cache.Store, nil, j.cache.Clock.Key, func(key, stored []byte) error {
		_, raw, _ := statekey.SplitWindowKey(key)
		decoded, err := j.spec.Key.Decode(raw)
		if err == nil {
			_, err = j.cache.Decode(&j.spare, stored)
		}
		if err != nil {
			return j.cache.Broken(err)
		}
		if err := emitOverdue(j, &j.first, decoded, j.spare.Value, firstEnd); err != nil {
			return err
		}
		return emitOverdue(j, &j.second, decoded, j.spare.Value, firstEnd)
	})
}

// emitOverdue emits a row's unmatched records on which the rebuild has given up, unless their windows end before firstEnd.
func emitOverdue[K, A, B, X, Y, R any](j *streamJoiner[K, A, B, R], s *joinSide[K, A, B, X, Y, R], key K, rows *joinRows[A, B], firstEnd int64) error {
	if s.only == nil {
		return nil
	}
	for _, r := range *s.mine(rows) {
		end := j.history.end(r.timestamp, s.second)
		if r.joined || end < firstEnd || end+j.spec.Grace >= j.cache.Clock.Time {
			continue
		}
		if err := emitUnmatched(j, s, key, r); err != nil {
			return err
		}
	}
	return nil
}

// readOwed returns the records for which the previous join hadn't emitted a result yet, grouped by encoded key. It leaves out
// those that have no partner in the rebuilt join either. These are nearly all, and they may not fit into memory. firstEnd is the
// earliest end of any waiting record's join window, or [run.Never].
func (j *streamJoiner[K, A, B, R]) readOwed(previous run.Previous) (owed map[string]map[owedRecord]bool, firstEnd int64, err error) {
	clock, _, err := stores.ReadClockRow(previous, j.cache.Clock.Key)
	if err != nil {
		return nil, 0, err
	}
	owed = map[string]map[owedRecord]bool{}
	firstEnd = run.Never
	var failed error
	err = previous.Scan(nil, j.cache.Clock.Key, false, func(key, row []byte) bool {
		_, raw, _ := statekey.SplitWindowKey(key)
		waiting := map[owedRecord]bool{}
		for timestamp, isSecond := range withoutPartner(row) {
			wait := previous.Windows.AfterMS
			if isSecond {
				wait = previous.Windows.BeforeMS
			}
			end := timestamp + max(0, wait)
			wasEmitted := end < clock.Closed
			if wasEmitted || j.dropsUnmatched(isSecond) {
				continue
			}
			firstEnd = min(firstEnd, end)
			waiting[owedRecord{timestamp, isSecond}] = true
		}
		failed = j.removeUnpaired(raw, waiting)
		if known := owed[string(raw)]; known != nil {
			maps.Copy(known, waiting)
		} else if len(waiting) > 0 {
			owed[string(raw)] = waiting
		}
		return failed == nil
	})
	return owed, firstEnd, cmp.Or(err, failed)
}

// removeUnpaired removes the records of the encoded key raw that this join stores without a partner.
func (j *streamJoiner[K, A, B, R]) removeUnpaired(raw []byte, records map[owedRecord]bool) error {
	buckets := map[int64]bool{}
	for r := range records {
		buckets[r.timestamp/j.bucket] = true
	}
	for _, p := range j.cache.Pages {
		if !buckets[p.Start/j.bucket] {
			continue
		}
		stored, _, err := j.cache.Store.Get(nil, statekey.WindowKey(nil, p.Start, raw))
		if err != nil {
			return err
		}
		for timestamp, isSecond := range withoutPartner(stored) {
			delete(records, owedRecord{timestamp, isSecond})
		}
	}
	return nil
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
