package run

import (
	"cmp"

	"github.com/leatlog/leat/internal/plan"
)

// copyRows copies a retired store's rows without decoding them. from and stop are as for [RowSource.EmitRows].
func copyRows(to, retired plan.Store, from []byte, stop func(key []byte) bool) error {
	const timestamp = 0 // in a clock's row, a later one would tell a restore that windows have expired
	var failed error
	err := retired.Scan(from, nil, false, func(key, row []byte) bool {
		if stop(key) {
			return false
		}
		failed = to.Put(key, NotNil(row), timestamp)
		return failed == nil
	})
	return cmp.Or(failed, err)
}
