package balance

import (
	"encoding/binary"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/internal/kafka/tagged"
)

// throttleTag identifies a tagged field that Leat adds to AlterPartitionReassignments. The number is high to avoid
// Kafka's own tags, which start at 0.
const throttleTag = 10_100

// SetThrottle adds a limit in bytes per second, or 0 for none, to the tags of an AlterPartitionReassignments request.
// The controller stores the limit with each move, so it ends when the move does. The response repeats the tag, which
// tells a client that the cluster supports it. ListPartitionReassignments adds the tag to each throttled partition.
func SetThrottle(tags *kmsg.Tags, rate int64) {
	tags.Set(throttleTag, binary.BigEndian.AppendUint64(nil, uint64(rate)))
}

// Throttle returns the limit that [SetThrottle] has added, and whether there is a valid one.
func Throttle(tags *kmsg.Tags) (rate int64, ok bool) {
	if data, _ := tagged.Get(tags, throttleTag); len(data) == 8 {
		rate = int64(binary.BigEndian.Uint64(data))
		ok = rate >= 0
	}
	return max(rate, 0), ok
}
