package plan

// Codec decodes the records of a source or a sink outside of a task, with the serdes and the functions of the program. It is
// too slow for the engine, because it allocates for each record.
type Codec struct {
	// Decode returns the key and the value of a record. Null gives the zero value of the type.
	Decode func(*Record) (key, value any, err error)
	// Time returns the event time of a record, and whether it can move the time of its partition. It is nil for a sink.
	Time func(*Record) (eventTime int64, moves bool, err error)
	// Windowed is set if the keys are windows or have one.
	Windowed bool
}
