package rowtable

import "bytes"

// Delete leaves a tombstone in the table, to hide any older row in the underlying store. If there is no older row,
// the caller can use Forget instead, which removes the key entirely so that scans don't have to skip it. An earlier
// segment containing the key may already have been saved, so Forget appends an entry that tells [Table.Restore] to
// remove the key too.

// Forget removes a key from the table, without recording a deletion.
func (t *Table) Forget(key []byte) {
	t.detachRanges()
	if t.forgetKey(key) {
		t.append(0, key, nil, flagReplaced|flagForget)
	}
}

// ForgetBefore removes all keys less than bound, without recording deletions. It calls Order, so that it needs to
// visit only those keys.
func (t *Table) ForgetBefore(bound []byte) {
	t.detachRanges()
	if t.forgetBefore(bound) {
		t.append(0, bound, nil, flagReplaced|flagForgetBefore)
	}
}

// forgetKey removes key and reports whether it was present.
func (t *Table) forgetKey(key []byte) bool {
	found := t.unlink(key)
	if found && t.order != nil {
		t.order.remove(key)
	}
	return found
}

// forgetBefore removes the keys less than bound and reports whether there were any.
func (t *Table) forgetBefore(bound []byte) (found bool) {
	t.Order()
	t.order.ascend(nil, func(key []byte) bool {
		if bytes.Compare(key, bound) >= 0 {
			return false
		}
		found = t.unlink(key)
		return true
	})
	t.order.removeBefore(bound)
	return found
}

// unlink removes key from the hash index and marks its row as garbage. It reports whether the key was present.
func (t *Table) unlink(key []byte) bool {
	if t.Len() == 0 {
		return false
	}
	hash := hashOf(key)
	s, old := t.find(key, hash)
	if old.flags == nil {
		return false
	}
	t.replace(old)
	t.index.remove(t.index.search(hash, *s))
	return true
}
