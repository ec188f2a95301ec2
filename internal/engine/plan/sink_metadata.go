package plan

import (
	"encoding/base64"
	"encoding/json"
	"strconv"
	"strings"
)

// SinkMetadata is what the writer of a sink commits with its position. It ties the position in the target to the history of the cluster.
//
// Suppose that the target has position 200, and the broker is restored from a backup in which the topic ends at 100. The tasks soon write
// 300 further records. Nothing in the topic then shows that those from 100 to 200 are not the ones that the target has. So a writer
// commits how far it is going to write before it does so. The backup has a Limit of at most 100, and a position beyond that gives it away.
type SinkMetadata struct {
	// Topic is the [SinkTopicID] of the topic. The offset and the other fields mean nothing in another topic with the same name.
	Topic string `json:"topic"`
	// Limit is the greatest position that the target can have.
	Limit int64 `json:"limit"`
	// Last is the last record that the writer has passed on.
	Last Witness `json:"last,omitzero"`
	// Branch is set after the target has got records that the cluster has lost. Their offsets now belong to other records, so the
	// target keeps the position under a new id. Position 0 of that id stands for the offset Begin.
	Branch string `json:"branch,omitempty"`
	Begin  int64  `json:"begin,omitempty"`
	// Others is the number of other ids under which the target had positions when the writer last asked, see sink.Lister.
	Others int `json:"others,omitempty"`
	// Former is what the target had under its last id, before a branch or the restore of a savepoint.
	Former SinkPosition `json:"former,omitzero"`
}

// SinkPosition is an offset in a partition that a target knows by a sink.Partition.TopicID.
type SinkPosition struct {
	ID     string `json:"id"`
	Offset int64  `json:"offset"`
}

// SinkTopicID returns the id of a topic as text.
func SinkTopicID(id [16]byte) string { return base64.RawURLEncoding.EncodeToString(id[:]) }

// ID returns the sink.Partition.TopicID under which the target keeps its position.
func (m SinkMetadata) ID() string { return m.Topic + m.Branch }

// Reached returns the value of Former for a successor, if the target is known to have everything before an offset.
func (m SinkMetadata) Reached(offset int64) SinkPosition {
	if offset > m.Begin {
		return SinkPosition{m.ID(), offset}
	}
	return m.Former
}

// String returns the metadata as it is committed.
func (m SinkMetadata) String() string {
	text, _ := json.Marshal(m) // it has only strings and numbers
	return string(text)
}

// ParseSinkMetadata reads the metadata of an offset in the topic with this id. If it belongs to another topic, ok is false, and the
// result is that of a sink that has not begun.
func ParseSinkMetadata(text string, topic [16]byte) (m SinkMetadata, ok bool) {
	if json.Unmarshal([]byte(text), &m) != nil || m.Topic != SinkTopicID(topic) {
		return SinkMetadata{Topic: SinkTopicID(topic)}, false
	}
	return m, true
}

// headerFormer is the last header of a record that a savepoint has copied to a new topic of a sink, if the target may have it already.
// Only the target knows that, by its position in the former topic. A record that was copied again has several of them.
const headerFormer = "leat.former"

// WithFormer adds the former place of a record to its headers.
func WithFormer(headers []Header, at SinkPosition) []Header {
	return append(headers[:len(headers):len(headers)], Header{Key: headerFormer, Value: strconv.AppendInt([]byte(at.ID+":"), at.Offset, 10)})
}

// CutFormer is the reverse of [WithFormer]. ok is false if the headers have no former place.
func CutFormer(headers []Header) (rest []Header, at SinkPosition, ok bool) {
	last := len(headers) - 1
	if last < 0 || headers[last].Key != headerFormer {
		return headers, at, false
	}
	id, number, _ := strings.Cut(string(headers[last].Value), ":")
	offset, err := strconv.ParseInt(number, 10, 64)
	if err != nil {
		return headers, at, false
	}
	return headers[:last:last], SinkPosition{id, offset}, true
}
