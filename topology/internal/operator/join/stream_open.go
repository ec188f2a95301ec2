package join

import (
	"errors"

	"github.com/leatlog/leat/internal/plan/statekey"
	"github.com/leatlog/leat/topology/internal/run/stores"
)

// maxCountedBytes is how much of its store a join reads when it is opened. It needs the rows only to count the records
// that it will drop unless they find a partner, and that statistic must not make a restart as slow as the state is large.
// The count leaves out the remaining rows.
const maxCountedBytes = 4 << 20

var errEnoughRows = errors.New("the scan has read enough rows")

// Open reads the clock row, the buckets, the terms and the coverage of the index.
func (j *streamJoiner[K, A, B, R]) Open() error {
	if err := j.openBuckets(&j.cache); err != nil {
		return err
	}
	if err := j.openTerms(); err != nil {
		return err
	}
	if j.unmatched != nil {
		j.overdue = j.cache.I.OverdueTurn(j.node)
		if err := j.unmatched.coverage.Open(); err != nil {
			return err
		}
	}
	j.firstKept = j.cache.Clock.Cutoff() + 1
	var from []byte
	if outdated := j.cache.Clock.Outdated(); outdated >= j.firstKept { // the rows in between are only for idle partitions
		j.listedFrom = outdated + 1
		from = statekey.WindowKey(nil, j.listedFrom, nil)
	}
	for read := 0; ; {
		err := stores.EachRow(j.cache.I, j.cache.Operator, j.cache.Store, from, j.cache.Clock.Key, func(key, stored []byte) error {
			start, _, _ := statekey.SplitWindowKey(key)
			if len(j.cache.Pages) == 0 || j.cache.Pages[len(j.cache.Pages)-1].Start != start {
				j.cache.Pages = append(j.cache.Pages, stores.NewPage(start, false))
				j.lastRow = start
			}
			read += len(key) + len(stored)
			if read > maxCountedBytes { // only the pages are still needed, so skip to the next one
				from = statekey.WindowKey(nil, start+1, nil)
				return errEnoughRows
			}
			j.countPendingDrops(start, stored)
			return nil
		})
		if !errors.Is(err, errEnoughRows) {
			return err
		}
	}
}

// countPendingDrops counts the records in a stored row that will be dropped unless they find a partner.
func (j *streamJoiner[K, A, B, R]) countPendingDrops(start int64, stored []byte) {
	for _, isSecond := range withoutPartner(stored) {
		if j.dropsUnmatched(isSecond) && !j.hasExpired(start) {
			j.pendingDrops[start]++
		}
	}
}
