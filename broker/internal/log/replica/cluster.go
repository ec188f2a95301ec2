package replica

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// Cluster connects a [Manager] to the other nodes. Implementations must be safe for concurrent use.
type Cluster interface {
	// BrokerEpoch returns the epoch of this broker's registration, or -1.
	BrokerEpoch() int64
	// Request sends a request to a broker and waits for the response. Each lane has its own
	// connection, and its requests are handled in order.
	Request(ctx context.Context, node int32, lane string, request kmsg.Request) (kmsg.Response, error)
	// AlterPartition sends the request to the active controller.
	AlterPartition(ctx context.Context, request *kmsg.AlterPartitionRequest) (*kmsg.AlterPartitionResponse, error)
}
