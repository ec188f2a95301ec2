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

	// Bytes is the memory of the records and their decompressed batches, without the fetched bytes.
	Bytes int

	open []*record.Iterator // own the memory of the records
}

// Reset removes the records and keeps the memory.
func (r *Records) Reset() {
	for _, it := range r.open {
		it.Close()
	}
	clear(r.open)
	clear(r.Records) // they would keep their response alive
	r.Records = r.Records[:0]
	r.open = r.open[:0]
	r.Next = 0
	r.LeaderEpoch = -1
	r.Bytes = 0
}

// partBytes limits the memory of the records that are decoded from one batch at a time. A record of a few bytes needs
// [record.RecordMemory], so a batch of them needs many times its decompressed size.
const partBytes = 8 << 20

// add decodes the next records of an iterator from offset from on, up to a limit of memory. On an error it adds none.
func (r *Records) add(it *record.Iterator, from int64, limit int) error {
	records, memory, err := it.AppendTo(r.Records, from, limit)
	r.Records = records
	r.Bytes = r.Bytes + memory + it.Memory()
	return err
}
