package metadata

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// Replication throttles (KIP-73). The rates are broker configurations, the lists of replicas are
// topic configurations.
const (
	LeaderThrottle           = "leader.replication.throttled.rate"
	FollowerThrottle         = "follower.replication.throttled.rate"
	LeaderThrottledReplicas  = "leader.replication.throttled.replicas"
	FollowerThrottleReplicas = "follower.replication.throttled.replicas"
)

// ThrottledReplicas lists a topic's throttled replicas as "partition:broker" pairs, or is "*" for all of them.
type ThrottledReplicas []string

// Has reports whether a replica is throttled.
func (t ThrottledReplicas) Has(partition, broker int32) bool {
	return len(t) > 0 && (t[0] == "*" || slices.Contains(t, fmt.Sprintf("%d:%d", partition, broker)))
}

// checkThrottled returns what is wrong with a list of throttled replicas, or "".
func checkThrottled(list string) string {
	items := SplitList(list)
	for _, item := range items {
		partition, broker, pair := strings.Cut(item, ":")
		_, errP := strconv.ParseUint(partition, 10, 31)
		_, errB := strconv.ParseUint(broker, 10, 31)
		isWildcard := item == "*" && len(items) == 1
		isReplica := pair && errP == nil && errB == nil
		if isWildcard || isReplica {
			continue
		}
		return "must be the literal '*' or a list of replicas in the following format: [partitionId]:[brokerId],[partitionId]:[brokerId],..."
	}
	return ""
}

// ThrottleRate returns a broker's replication throttle in bytes per second, or 0 if there is none. name is
// LeaderThrottle or FollowerThrottle.
func (i *Image) ThrottleRate(name string, broker int32) int64 {
	n, err := strconv.ParseInt(strings.TrimSpace(i.brokerSetting(broker, name)), 10, 64)
	if err != nil || n == maxRate {
		return 0
	}
	return n
}

// maxRate is Kafka's default and means no limit.
const maxRate = 1<<63 - 1
