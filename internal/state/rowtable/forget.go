package rowtable

import "bytes"

// A deletion stays in the table, because it must hide an older row in the store below. If the store has no such row, the
// table can forget the key at once, and scans need not skip it. An earlier segment may have been saved with the key, so
// the table appends an entry, which makes [Table.Restore] forget it again.

// Forget removes a key from the table, without recording a deletion.
func (t *Table) Forget(key []byte) {
	t.detachRanges()
	if t.forgetKey(key) {
		t.append(0, key, nil, flagReplaced|flagForget)
	}
}

// ForgetBefore is Forget for all keys that are less than bound. It calls Order, and then reads only those rows.
func (t *Table) ForgetBefore(bound []byte) {
	t.detachRanges()
	if t.forgetBefore(bound) {
		t.append(0, bound, nil, flagReplaced|flagForgetBefore)
	}
}

// forgetKey reports whether the table had the key.
func (t *Table) forgetKey(key []byte) bool {
	found := t.unlink(key)
	if found && t.order != nil {
		t.order.remove(key)
	}
	return found
}

// forgetBefore reports whether the table had such keys.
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

// unlink turns the row of a key into garbage. It reports whether there was one.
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
