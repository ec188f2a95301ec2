package plan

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

// FindHeader returns the value of the first header with a key.
func FindHeader(headers []Header, key string) (value []byte, found bool) {
	for _, h := range headers {
		if h.Key == key {
			return h.Value, true
		}
	}
	return nil, false
}
