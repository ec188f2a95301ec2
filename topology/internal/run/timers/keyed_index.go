package timers

// KeyedIndex is an [Index] with at most one entry per ID. An additional row maps each ID to its entry's time:
//
//	| 'k' | ID |  ->  | time (8) |
type KeyedIndex struct{ *Index }

// Find returns the time of the entry for id.
func (x KeyedIndex) Find(id []byte) (due int64, found bool, err error) {
	row, err := x.Get(IDKey(id), 8)
	if row == nil {
		return 0, false, err
	}
	return NumberAt(row, 0), true, nil
}

// Set adds or replaces the entry for id, or removes it if row is nil.
func (x KeyedIndex) Set(due int64, id, row []byte) error {
	old, found, err := x.Find(id)
	if err != nil || (row == nil && !found) {
		return err
	}
	return x.Replace(old, found, due, id, row)
}

// Replace adds, replaces or removes the entry for id without reading the store. old and found must be the results of
// Find.
func (x KeyedIndex) Replace(old int64, found bool, due int64, id, row []byte) error {
	var index []byte
	if row != nil {
		if err := x.Add(due, id, row); err != nil {
			return err
		}
		index = AppendNumber(nil, due)
	}
	if found && (row == nil || old != due) {
		if err := x.Remove(old, id); err != nil {
			return err
		}
	}
	return x.Put(IDKey(id), index)
}

// Forget deletes the row that maps id to its entry's time. Call it after [Index.Pop], which removes only the entry
// itself.
func (x KeyedIndex) Forget(id []byte) error { return x.Put(IDKey(id), nil) }
