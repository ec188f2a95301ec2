package stores

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"math"

	"github.com/leatlog/leat/internal/plan/statekey"
	"github.com/leatlog/leat/topology/internal/run"
)

// EmitDifferences implements [run.RowSource]. An output holds only each key's latest version, so earlier ones are ignored.
func (v *versions) EmitDifferences(previous run.Previous, from []byte, stop func(key []byte) bool) error {
	return v.emitDifferences(previous, rowCursor{store: v.Store, from: from, isVersioned: true}, stop)
}

// fillWithLatest reads the next key in a versioned store, and presents its latest version as a plain table's row. The
// row is nil if that version is a removal. A key may have any number of versions, so it seeks instead of reading them.
func (c *rowCursor) fillWithLatest() error {
	var next storedRow
	found := false
	err := c.store.Scan(statekey.VersionKey(nil, c.from, 0), nil, false, func(key, _ []byte) bool {
		next.key, _, found = statekey.SplitVersionKey([]byte{}, key)
		return !found
	})
	if err != nil || !found {
		c.ended = true
		return err
	}
	var failed error
	_, err = statekey.VersionAsOf(c.store, next.key, math.MaxInt64, func(from int64, version []byte) {
		switch {
		case len(version) == 0:
			failed = errVersion
		case !isRemoval(version):
			next.row = append(binary.BigEndian.AppendUint64(nil, uint64(from)), version[1:]...)
		}
	})
	c.rows = append(c.rows, next)
	c.from = append(bytes.Clone(next.key), 0)
	return cmp.Or(err, failed)
}

func isRemoval(version []byte) bool { return len(version) == 1 && version[0] == removedVersion }
