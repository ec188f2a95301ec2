package health

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/internal/kafka/tagged"
)

// lastKnownTag is the number of a tagged field of OffsetFetch (KIP-482). Other brokers ignore it.
const lastKnownTag = 10_000

// AskForLastKnown asks a coordinator to answer immediately from memory. The resulting offsets are good enough to
// display, but a consumer must not resume from them.
//
// A coordinator normally confirms that it hasn't been replaced and that the offsets are replicated. If it has lost
// both the controller and its followers, that check blocks until the outage ends.
func AskForLastKnown(request *kmsg.OffsetFetchRequestGroup) {
	request.UnknownTags.Set(lastKnownTag, []byte{1})
}

// AsksForLastKnown reports whether the client has called [AskForLastKnown].
func AsksForLastKnown(request *kmsg.OffsetFetchRequestGroup) bool {
	return tagged.Has(&request.UnknownTags, lastKnownTag)
}
