package statekey

import (
	"cmp"

	"github.com/leatlog/leat/state"
)

// EachRow is like [state.Reader.Scan] in ascending order, but it stops at the callback's first error, and returns it.
func EachRow(store state.Reader, from, to []byte, each func(key, row []byte) error) error {
	var failed error
	err := store.Scan(from, to, false, func(key, row []byte) bool {
		failed = each(key, row)
		return failed == nil
	})
	return cmp.Or(err, failed)
}
