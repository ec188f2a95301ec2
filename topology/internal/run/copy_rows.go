package run

import (
	"cmp"

	"github.com/leatlog/leat/internal/plan"
)

// copyRows copies about limit rows without decoding them, starting at the key from. Its results are those of
// [plan.Processor.Backfill].
func copyRows(to, retired plan.Store, from []byte, limit int) (rows int, next []byte, err error) {
	const timestamp = 0 // in a clock's row, a later one would tell a restore that windows have expired
	var last []byte
	var failed error
	err = retired.Scan(from, nil, false, func(key, row []byte) bool {
		if rows >= limit {
			if cursor := shortestAfter(last, key); len(cursor) <= longestCursor {
				next = cursor
				return false
			}
		}
		rows++
		last = append(last[:0], key...)
		failed = to.Put(key, NotNil(row), timestamp)
		return failed == nil
	})
	return rows, next, cmp.Or(failed, err)
}
