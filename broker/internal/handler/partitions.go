package handler

import (
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/leatlog/leat/broker/internal/log/partition"
	"github.com/leatlog/leat/internal/kafka/metadata"
)

// Partitions gives access to the partitions that this broker stores. It is safe for concurrent
// use.
type Partitions interface {
	// Partition returns UNKNOWN_TOPIC_OR_PARTITION if this broker does not store the partition.
	Partition(topic metadata.UUID, index int32) (partition.Partition, *kerr.Error)
	// Schedule calls expire at the given time or shortly after it. expire must not block. cancel
	// may be called at any time.
	Schedule(at time.Time, expire func()) (cancel func())
}
