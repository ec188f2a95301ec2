package client

import "github.com/leatlog/leat/internal/kafka/record"

// Records contains decoded records in memory that is reused. Keys and values alias the fetched bytes or
// that memory, so they are valid until the next Reset. It is not safe for concurrent use.
type Records struct {
	// Records are in the order of the partition.
	Records []record.Record
	// Next is the offset after the last decoded batch. It also counts records that were left out.
	Next int64
	// LeaderEpoch is the epoch of the last batch, or -1.
	LeaderEpoch int32

	open []*record.Iterator // own the memory of the records
}

// Reset removes the records and keeps the memory.
func (r *Records) Reset() {
	for _, it := range r.open {
		it.Close()
	}
	clear(r.open)
	clear(r.Records) // they would keep their response alive
	r.Records, r.open = r.Records[:0], r.open[:0]
	r.Next, r.LeaderEpoch = 0, -1
}

// addBatch decodes the records of a batch from offset from on. On an error it adds none.
func (r *Records) addBatch(b record.Batch, from int64) error {
	if isOld(b) {
		return r.addOld(b, from)
	}
	it := record.NewIterator(b, maxDecompressBytes)
	records, err := it.AppendTo(r.Records, from)
	r.Records, r.open = records, append(r.open, it)
	return err
}
