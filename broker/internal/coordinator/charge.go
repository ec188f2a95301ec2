package coordinator

import (
	"bytes"
	"net/netip"
	"strconv"

	"github.com/leatlog/leat/internal/kafka/record"
	"github.com/leatlog/leat/internal/kafka/wire"
)

// Charge says against the share of which client a group or a transactional id counts.
//
// A limit falls on the heaviest client, so the next coordinator must know the clients too. Otherwise a failover would
// give a flood a new share, and let it displace what others had before. Kafka's keys and values have no field for this.
// So records carry it in a header, which Kafka and its tools ignore.
type Charge struct {
	Client wire.Client
	// Bytes is the room of a group. It is 0 for a transactional id.
	Bytes int
}

// ChargingShard is a [Shard] that does not set Record.Charge itself.
type ChargingShard interface {
	Shard
	// Charge returns the charge for a record with this key. The runtime asks before it appends the record.
	Charge(key []byte) Charge
}

const (
	// chargeHeader is the key of the header. Its value is text, such as "2800 10.0.0.7 User:shop".
	chargeHeader = "charge"
	// chargeOverhead is the largest size of the header without the principal.
	chargeOverhead = 100
)

// size returns the largest size of the record in a batch.
func (r *Record) size() int {
	size := len(r.Key) + len(r.Value) + recordOverhead
	if r.Charge != (Charge{}) {
		size += chargeOverhead + len(r.Charge.Client.Principal)
	}
	return size
}

// chargeCodec converts between charges and headers. It remembers the last one, which neighboring records mostly share.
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

// record converts a record of the log. An invalid header counts as none, because no limit is worth a partition that
// cannot be loaded.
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

// charge completes the records of a [ChargingShard]. Tombstones need no charge.
func (h *host) charge(records []Record) {
	if shard, ok := h.shard.(ChargingShard); ok {
		for i, r := range records {
			if r.Value != nil {
				records[i].Charge = shard.Charge(r.Key)
			}
		}
	}
}

// build returns the batch of the records. Headers must never be the reason why a commit is too large. So only the last record
// of a large batch gets one, and none does if even that is too much. The other records of the group still have theirs.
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
