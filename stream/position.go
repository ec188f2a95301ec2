package stream

// Position is a place in a partition of a topic. It stands for all committed records before it.
type Position struct {
	Topic     string
	Partition int32
	// Offset is the first offset that does not count. The offsets just before it need not be committed records: they can be
	// markers of transactions, or belong to a transaction that is still open or was aborted.
	Offset int64
}
