package plan

import (
	"slices"

	"github.com/leatlog/leat/internal/entity/entityinfo"
	"github.com/leatlog/leat/state"
)

// These headers are copied from a command to its reply.
const (
	// HeaderCall identifies the call that waits for the reply.
	HeaderCall = "leat.call"
	// HeaderListener has the ID of the caller's direct connection. It is empty if the caller would like to open one.
	HeaderListener = "leat.listener"
	// HeaderReplyPartition holds the partition to reply to, in decimal. The caller also reads partition 0 as a fallback.
	HeaderReplyPartition = "leat.reply-partition"
)

// HeaderOwner tells a caller where to open a direct connection. The worker adds it to a reply if the caller's listener
// isn't connected to this process.
const HeaderOwner = "leat.owner"

// RepliesAbout reports whether the records that the sub-topology writes to a topic are replies to callers. If so, store
// is the index of the store that holds the results of their commands.
func (s *SubTopology) RepliesAbout(topic string) (store int, ok bool) {
	entity, isReplies := entityinfo.Replies.Entity(topic)
	store = slices.IndexFunc(s.Stores, func(spec state.Spec) bool {
		return spec.Kind == state.Events && spec.Topic == entityinfo.Events.Of(entity)
	})
	return store, isReplies && store >= 0
}

// FindHeader returns the value of the first header with a key.
func FindHeader(headers []Header, key string) (value []byte, found bool) {
	for _, h := range headers {
		if h.Key == key {
			return h.Value, true
		}
	}
	return nil, false
}
