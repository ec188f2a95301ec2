package node

import (
	"encoding/binary"
	"reflect"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/internal/kafka/metadata"
	"github.com/leatlog/leat/internal/kafka/wire"
)

// A client may change metadata through one node and ask the same node about the change as soon as
// it has the answer. The active controller is often another node. So its responses contain the
// offset of its own metadata, in a tagged field that only nodes exchange. The node that forwarded
// the request waits for this offset before it answers the client.

// publishedOffsetTag is the number of that field. Kafka's numbers start at 0.
const publishedOffsetTag = 10_000

// metadataPatience bounds the wait. The metadata arrives with the next message of the quorum.
const metadataPatience = time.Second

// withPublishedOffset returns a responder that adds the offset to responses.
func (n *Node) withPublishedOffset(respond wire.Responder) wire.Responder {
	return func(r wire.Response) {
		if r.Body != nil {
			if tags := tagsOf(r.Body); tags != nil {
				tags.Set(publishedOffsetTag, binary.AppendVarint(nil, n.Log.Published().Offset()))
			}
		}
		respond(r)
	}
}

// awaitPublished waits until this node shows its clients the offset in a response, and removes it.
// It reports whether the offset arrived in time.
func (n *Node) awaitPublished(response kmsg.Response) bool {
	tags := tagsOf(response)
	if tags == nil {
		return true
	}
	arrived := true
	var others kmsg.Tags
	tags.Each(func(tag uint32, value []byte) {
		if tag != publishedOffsetTag {
			others.Set(tag, value)
			return
		}
		offset, size := binary.Varint(value)
		if size <= 0 {
			return
		}
		image, ok := await(&n.cfg.Runtime, func(done func(*metadata.Image)) {
			n.Log.When(func(i *metadata.Image) bool { return i.Offset() >= offset }, metadataPatience, done)
		})
		arrived = ok && image.Offset() >= offset
		if ok && !arrived {
			n.cfg.Logger.Debug().Int64("offset", image.Offset()).Int64("wanted", offset).
				Msg("metadata is late: a client may not see its own change yet")
		}
	})
	*tags = others
	return arrived
}

// CatchUp waits until this node has the metadata that the active controller has now. It reports false
// if the node stops first.
func (n *Node) CatchUp() bool {
	// The request changes nothing, but needs a timeout, because the quorum must confirm the response.
	nothing := &kmsg.ElectLeadersRequest{TimeoutMillis: int32(attemptTimeout.Milliseconds()), Topics: []kmsg.ElectLeadersRequestTopic{}}
	for {
		if response := n.search(nothing, attemptTimeout); wire.ErrorOf(response) == nil && n.awaitPublished(response) {
			return true
		}
		if !n.cfg.Sleep(controllerPause) {
			return false
		}
	}
}

// tagsOf returns the tagged fields of a response that its schema does not know, nil if it cannot have
// any.
func tagsOf(response kmsg.Response) *kmsg.Tags {
	if field := reflect.ValueOf(response).Elem().FieldByName("UnknownTags"); field.IsValid() {
		return field.Addr().Interface().(*kmsg.Tags)
	}
	return nil
}
