package plan

// A team imports its customers today, and loads last year's orders. In time order, every order precedes its customer. So a
// record from before the app first read a table doesn't look up the table's current row. It looks up the table's history, which
// the task builds by reading the table's topic a second time. See history.go in package task.

// HistoryContext is a [Context] that can read the history of a table.
type HistoryContext interface {
	// History returns nil if no record will ever need the table's history.
	History(HistorySpec) History
	// NoteTable is called instead of History for a table that would have a history if a join looked it up. The arguments are
	// those of [HistorySpec].
	NoteTable(topic string, source int)
}

// BackdatedMS is how far a row's time may be behind an earlier row of its partition, without counting as backdated.
const BackdatedMS = 60_000

// HistorySpec describes a table whose rows follow from one input topic, record by record.
type HistorySpec struct {
	// Table is the name of the table's store, and Topic the name of the input topic.
	Table, Topic string
	// Source is the index of the source through which the rows reach the task. It is either Topic or a repartition topic.
	Source int
	// HoldsRecords is set if an operator of the task can hold records on their way to the join. A lookup can then happen
	// without a call to [History.Prepare].
	HoldsRecords bool
	// IsVersioned is set for a versioned table.
	IsVersioned bool
	// LoadFirst is the [Source.LoadFirst] of Topic.
	LoadFirst bool
	// Extract calls add for each version that a record of Topic writes to the table.
	Extract func(r *Record, add func(key []byte, v Version)) error
}

// Version is a row that is valid from an event time until its key's next version.
type Version struct {
	Time int64
	// Removed is set for a tombstone, which has no Value.
	Removed bool
	Value   []byte
}

// History has all versions of a table's rows that its topic retains.
type History interface {
	// Since returns the time at which the app first read the table. Only lookups for earlier times may use the history.
	Since() int64
	// NoteRow is called with the event time of each record that the table processes, unless it is loaded first.
	NoteRow(time int64)
	// Prepare is called before each source record that is older than Since and can reach the join. If it returns false, the
	// processor must return without processing the record, and the task will offer the record again.
	Prepare(time int64) bool
	// IsBypassed reports whether the last call of Prepare has found that the table's current rows give the answer. The lookup must
	// then use the table instead of Find or FindBackdated, and call NoteMiss if there is no row.
	IsBypassed() bool
	NoteMiss(turn *Turn)
	// FindBackdated returns the version that was valid at a time, if it is backdated and follows a row from after that time. Whether
	// the table has processed such a version depends on when the record arrives. The other details are as for Find.
	FindBackdated(key []byte, time int64, turn *Turn) (Version, bool, error)
	// Find returns the version of an encoded key that was valid at a time, or else the key's first row. If there is neither, the
	// version is a removal. Its Value is valid until the next call. turn belongs to the record that needs the row.
	//
	// Find returns false if the task hasn't read the history. The table's current rows then give the answer.
	Find(key []byte, time int64, turn *Turn) (Version, bool, error)
}
