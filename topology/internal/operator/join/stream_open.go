package join

import (
	"errors"

	"github.com/leatlog/leat/internal/plan/statekey"
	"github.com/leatlog/leat/topology/internal/run/stores"
)

// maxCountedBytes is how much of its store an inner join reads when it is opened. It needs the rows only to count the records
// that have no partner yet, and that statistic must not make a restart as slow as the state is large. The count leaves out
// the remaining rows.
const maxCountedBytes = 4 << 20

var errEnoughRows = errors.New("the scan has read enough rows")

// Open reads the clock row, the buckets and the terms. A left or outer join also reads all records that wait for a partner.
func (j *streamJoiner[K, A, B, R]) Open() error {
	if err := j.openBuckets(&j.cache); err != nil {
		return err
	}
	if err := j.openTerms(); err != nil {
		return err
	}
	j.firstKept = j.cache.Clock.Cutoff() + 1
	read := 0
	for from := []byte(nil); ; {
		err := stores.EachRow(j.cache.I, j.cache.Operator, j.cache.Store, from, j.cache.Clock.Key, func(key, stored []byte) error {
			start, raw, _ := statekey.SplitWindowKey(key)
			if len(j.cache.Pages) == 0 || j.cache.Pages[len(j.cache.Pages)-1].Start != start {
				j.cache.Pages = append(j.cache.Pages, stores.NewPage(start, false))
				j.lastRow = start
			}
			read += len(key) + len(stored)
			if read > maxCountedBytes && !j.spec.emitsUnmatched() { // only the pages are still needed, so skip to the next one
				from = statekey.WindowKey(nil, start+1, nil)
				return errEnoughRows
			}
			return j.noteWaiting(start, raw, stored)
		})
		if !errors.Is(err, errEnoughRows) {
			return err
		}
	}
}

// noteWaiting counts or schedules the records in a stored row that have no partner yet.
func (j *streamJoiner[K, A, B, R]) noteWaiting(start int64, raw, stored []byte) error {
	first, second := withoutPartner(stored[min(len(stored), stores.TimestampSize):])
	if j.first.only == nil && !j.hasExpired(start) {
		j.pendingDrops[start] += first
	}
	if j.second.only == nil && !j.hasExpired(start) {
		j.pendingDrops[start] += second
	}
	if !j.spec.emitsUnmatched() {
		return nil
	}
	_, err := j.cache.Decode(&j.spare, stored)
	if err == nil {
		await(j, &j.first, j.spare.Value, start, string(raw))
		await(j, &j.second, j.spare.Value, start, string(raw))
	}
	return j.cache.Broken(err)
}
