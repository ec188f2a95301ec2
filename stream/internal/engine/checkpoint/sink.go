package checkpoint

import (
	"encoding/base64"
	"slices"
	"strconv"
	"strings"

	"github.com/leatlog/leat/internal/plan"
)

// Sink is what the writer of an external sink commits with its offset in the sink's topic. It ties the position that
// the target stores to the history of the cluster.
//
// Suppose that the target is at position 200, and the broker is restored from a backup in which the topic ends at 100.
// The tasks soon write 300 more records. Nothing in the topic then shows that records 100 to 199 differ from the ones
// in the target. So a writer commits how far it is going to write before it writes. The backup has a Limit of at most
// 100, and the target's position of 200 reveals the loss.
type Sink struct {
	// Topic is the topic's [SinkTopicID]. The offset and the other fields mean nothing in a recreated topic.
	Topic string `cbor:"1,keyasint,omitzero"`
	// Limit is the greatest position that the target can have.
	Limit int64 `cbor:"2,keyasint,omitzero" unit:"offset"`
	// Last is the last record that the writer has passed to the target.
	Last Witness `cbor:"3,keyasint,omitzero"`
	// Branch makes the target keep its position under a new ID. Position 0 under that ID stands for the offset Begin. It changes
	// when an archive moves, and when the cluster has lost records that the target had received, whose offsets now belong to others.
	Branch string `cbor:"4,keyasint,omitzero"`
	Begin  int64  `cbor:"5,keyasint,omitzero" unit:"offset"`
	// Others counts the other topic IDs under which the target had positions at the last check; see sink.Lister. If that
	// number grows unexpectedly, the target has received records that this cluster knows nothing about.
	Others int `cbor:"6,keyasint,omitzero"`
	// Former is the target's position under its previous ID, before a branch or the restore of a savepoint.
	Former SinkPosition `cbor:"7,keyasint,omitzero"`
	// Order is set only for a sink.Ordered target.
	Order SinkOrder `cbor:"8,keyasint,omitzero"`
	// RestoredTo is the checksum of a restored cluster's ID, once the writer has compared the target with that cluster.
	RestoredTo NameSum `cbor:"9,keyasint,omitzero"`
	// ConflictsEnd is set while the target lacks records that it has deferred. They lie between the committed offset and
	// this one, although the target's position may be past them.
	ConflictsEnd int64 `cbor:"10,keyasint,omitzero" unit:"offset"`
	// RetriedFrom and RetriedTo span the retried records that the topic still has. RetriedTo is the position at the last retry, or 0.
	// A retry doesn't move the position, so the position wouldn't show if a failover of the target had lost it.
	RetriedFrom int64 `cbor:"11,keyasint,omitzero" unit:"offset"`
	RetriedTo   int64 `cbor:"12,keyasint,omitzero" unit:"offset"`
}

// SinkOrder holds an ordered sink's progress. The partition's next writer resumes from it, and other writers that
// send to the same server use it to stay in step.
type SinkOrder struct {
	// Sending is the end of the last batch that the writer has begun to write.
	Sending int64 `cbor:"1,keyasint,omitzero" unit:"offset"`
	// Time is the greatest event time that the writer has seen, up to and including the next record to write.
	Time int64 `cbor:"2,keyasint,omitzero" unit:"time"`
	// Floor is the event time up to which all writers have delivered their backlog.
	Floor int64 `cbor:"3,keyasint,omitzero" unit:"time"`
}

// SinkPosition is an offset in a sink's topic, together with the topic ID under which the target stores it.
type SinkPosition struct {
	ID     string `cbor:"1,keyasint,omitzero"`
	Offset int64  `cbor:"2,keyasint,omitzero" unit:"number"`
}

// SinkTopicID returns a topic's ID as text.
func SinkTopicID(id [16]byte) string { return base64.RawURLEncoding.EncodeToString(id[:]) }

// ID returns the sink.Partition.TopicID under which the target keeps its position.
func (s Sink) ID() string { return s.Topic + s.Branch }

// Reached returns the value to store in Former when [Sink.ID] is about to change. The target has received all records
// below offset. If it has received nothing under the current ID, the existing Former still applies.
func (s Sink) Reached(offset int64) SinkPosition {
	if offset > s.Begin {
		return SinkPosition{ID: s.ID(), Offset: offset}
	}
	return s.Former
}

// IsFor reports whether a writer has committed s in the topic with this ID.
func (s Sink) IsFor(topic [16]byte) bool { return s.Topic == SinkTopicID(topic) }

// Encode returns the metadata to commit with the offset.
func (s Sink) Encode() (string, error) { return sinkFormat.encode(s) }

// DecodeSink decodes the offset metadata in a sink's topic. If no sink writer committed the offset, it returns the
// zero value, which matches no topic.
func DecodeSink(metadata string) (Sink, error) {
	if strings.HasPrefix(metadata, `{"topic":`) { // the first format had no header
		return Sink{}, ErrOlder
	}
	if _, _, ok := sinkFormat.cutHeader(metadata); !ok {
		return Sink{}, nil
	}
	var s Sink
	if err := sinkFormat.decode(metadata, &s); err != nil {
		return Sink{}, err
	}
	return s, nil
}

// headerFormer marks a record that a restore has copied to a sink's new topic, and that the target may already have.
// Only the target's position in the previous topic can tell. Each further copy appends another such header.
const headerFormer = "leat.former"

// WithFormer returns a record's headers with its previous position appended.
func WithFormer(headers []plan.Header, at SinkPosition) []plan.Header {
	value := strconv.AppendInt([]byte(at.ID+":"), at.Offset, 10)
	return append(slices.Clip(headers), plan.Header{Key: headerFormer, Value: value})
}

// CutFormer is the reverse of [WithFormer]. ok is false if the last header isn't a previous position.
func CutFormer(headers []plan.Header) (rest []plan.Header, at SinkPosition, ok bool) {
	last := len(headers) - 1
	if last < 0 || headers[last].Key != headerFormer {
		return headers, at, false
	}
	id, number, _ := strings.Cut(string(headers[last].Value), ":")
	offset, err := strconv.ParseInt(number, 10, 64)
	if err != nil {
		return headers, at, false
	}
	return headers[:last:last], SinkPosition{ID: id, Offset: offset}, true
}
