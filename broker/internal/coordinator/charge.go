package coordinator

import (
	"bytes"
	"net/netip"
	"strconv"

	"github.com/leatlog/leat/internal/kafka/record"
	"github.com/leatlog/leat/internal/kafka/wire"
)

// Charge identifies the client whose share of a broker limit a group or transactional ID counts against.
//
// Limits stop the heaviest client first, so this attribution must survive a failover. Otherwise a flooding client
// would start over with a fresh share, and could displace other clients' state. Kafka's record formats have no field
// for the charge, so it is stored in a record header, which Kafka and its tools ignore.
type Charge struct {
	Client wire.Client
	// Bytes is the memory reserved for a group. It is 0 for a transactional ID.
	Bytes int
}

// ChargingShard is a [Shard] that lets the runtime fill in Record.Charge.
type ChargingShard interface {
	Shard
	// Charge returns the charge for the record with this key. The runtime calls it just before appending the record.
	Charge(key []byte) Charge
}

const (
	// chargeHeader is the key of the header. Its value is text, such as "2800 10.0.0.7 User:shop".
	chargeHeader = "charge"
	// chargeOverhead is the largest size of the header without the principal.
	chargeOverhead = 100
)

// size returns an upper bound on the record's encoded size.
func (r *Record) size() int {
	size := len(r.Key) + len(r.Value) + recordOverhead
	if r.Charge != (Charge{}) {
		size += chargeOverhead + len(r.Charge.Client.Principal)
	}
	return size
}

// chargeCodec converts between charges and record headers. It caches the last conversion, because consecutive records
// usually have the same charge.
type chargeCodec struct {
	last   Charge
	header [1]record.Header
}

// headers returns the headers for a charge. They are valid until the next call.
func (c *chargeCodec) headers(charge Charge) []record.Header {
	if charge == (Charge{}) {
		return nil
	}
	if charge != c.last {
		text := append(strconv.AppendInt(c.header[0].Value[:0], int64(charge.Bytes), 10), ' ')
		text = append(append(charge.Client.IP.AppendTo(text), ' '), charge.Client.Principal...)
		c.last = charge
		c.header[0] = record.Header{Key: chargeHeader, Value: text}
	}
	return c.header[:]
}

// record converts a log record to a Record. An invalid charge header is ignored, because miscounting a limit is
// better than failing to load the partition.
func (c *chargeCodec) record(r *record.Record) Record {
	out := Record{Key: r.Key, Value: r.Value}
	if len(r.Headers) == 0 || r.Headers[0].Key != chargeHeader {
		return out
	}
	if text := r.Headers[0].Value; !bytes.Equal(text, c.header[0].Value) {
		size, rest, _ := bytes.Cut(text, []byte(" "))
		address, principal, ok := bytes.Cut(rest, []byte(" "))
		n, err := strconv.Atoi(string(size))
		var ip netip.Addr // stays zero for a client in the same process
		if !ok || err != nil || n < 0 || ip.UnmarshalText(address) != nil {
			return out
		}
		c.last = Charge{wire.Client{Principal: string(principal), IP: ip}, n}
		c.header[0] = record.Header{Key: chargeHeader, Value: append(c.header[0].Value[:0], text...)}
	}
	out.Charge = c.last
	return out
}

// charge fills in each record's Charge if the shard is a [ChargingShard]. Tombstones aren't charged.
func (h *host) charge(records []Record) {
	if shard, ok := h.shard.(ChargingShard); ok {
		for i, r := range records {
			if r.Value != nil {
				records[i].Charge = shard.Charge(r.Key)
			}
		}
	}
}

// build encodes records as a batch. Charge headers must never push a commit over the size limit, so in a large batch
// only the last record carries one. If the batch is still too large, that header is dropped too. The charge can still
// be recovered from the group's other records.
func (h *host) build(records []Record, transaction *Transaction, timestamp int64) []byte {
	from := 0
	if len(h.prefix(records)) < len(records) {
		from = len(records) - 1
	}
	for ; ; from = len(records) {
		h.builder.Reset()
		if transaction != nil {
			h.builder.SetProducer(transaction.ProducerID, transaction.Epoch, record.NoSequence)
			h.builder.SetTransactional()
		}
		for i, r := range records {
			if i < from {
				r.Charge = Charge{}
			}
			h.builder.Append(timestamp, r.Key, r.Value, h.charges.headers(r.Charge))
		}
		if batch := h.builder.Build(nil); len(batch) <= h.runtime.cfg.MaxBatch || from == len(records) {
			return batch
		}
	}
}
