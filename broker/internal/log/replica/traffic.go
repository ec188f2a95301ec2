package replica

import (
	"sync/atomic"

	"github.com/leatlog/leat/internal/kafka/record"
)

// Traffic counts the data that a replica has received and sent since the node started.
type Traffic struct {
	// Records and Received count the records and bytes that clients appended.
	// Retries of existing batches do not count.
	Records, Received int64
	// Sent counts the bytes that consumers fetched.
	Sent int64
}

// Add adds other's counters to t.
func (t *Traffic) Add(other Traffic) {
	t.Records += other.Records
	t.Received += other.Received
	t.Sent += other.Sent
}

type traffic struct {
	records, received, sentBytes atomic.Int64
}

// appended counts a batch. It reads only the header.
func (t *traffic) appended(batch []byte) {
	t.records.Add(int64(record.Batch(batch).Count()))
	t.received.Add(int64(len(batch)))
}

func (t *traffic) sent(size int) { t.sentBytes.Add(int64(size)) }

// Traffic returns this replica's counters. It is safe for concurrent use.
func (r *Replica) Traffic() Traffic {
	return Traffic{Records: r.traffic.records.Load(), Received: r.traffic.received.Load(), Sent: r.traffic.sentBytes.Load()}
}
