package group

import (
	"time"

	"github.com/leatlog/leat/internal/kafka/metadata"
)

// Config configures the group coordinator. The comments name Kafka's settings.
type Config struct {
	// Authorize restricts regex subscriptions to topics that the subscribers may describe.
	Authorize bool

	// MinSessionTimeout is group.min.session.timeout.ms.
	MinSessionTimeout time.Duration
	// MaxSessionTimeout is group.max.session.timeout.ms.
	MaxSessionTimeout time.Duration
	// InitialRebalanceDelay is group.initial.rebalance.delay.ms: how long an empty group waits for
	// more members after the first one.
	InitialRebalanceDelay time.Duration
	// MaxSize is group.max.size.
	MaxSize int32
	// Room enforces max.group.bytes. If nil, there is no limit.
	Room *Room
	// OffsetsRetention is offsets.retention.minutes.
	OffsetsRetention time.Duration
	// OffsetsRetentionCheck is offsets.retention.check.interval.ms.
	OffsetsRetentionCheck time.Duration
	// OffsetMetadataMaxSize is offset.metadata.max.bytes.
	OffsetMetadataMaxSize int32
	// ConsumerSessionTimeout is group.consumer.session.timeout.ms.
	ConsumerSessionTimeout time.Duration
	// ConsumerHeartbeatInterval is group.consumer.heartbeat.interval.ms: the interval that members
	// of the consumer protocol are told to use.
	ConsumerHeartbeatInterval time.Duration
	// ConsumerMaxSize is group.consumer.max.size.
	ConsumerMaxSize int32
	// ConsumerBatchFrom is the group size at which the coordinator starts to batch changes, computing at most one
	// assignment per second. Zero disables batching.
	ConsumerBatchFrom int
	// ConsumerAssignors is group.consumer.assignors: the assignors that members may choose. The
	// first one is the default.
	ConsumerAssignors []string
	// MigrationPolicy is group.consumer.migration.policy.
	MigrationPolicy MigrationPolicy
	// Image returns the newest metadata of this node.
	Image func() *metadata.Image
	// TopicID looks a topic up in this node's latest metadata. Commits for unknown topics are rejected.
	// A newly loaded shard also deletes its offsets for unknown topics, which may have been deleted while there was no
	// coordinator. If TopicID is nil, every topic is assumed to exist.
	TopicID func(topic string) (id metadata.UUID, exists bool)
	// NewID returns a unique suffix for a new member ID.
	NewID func() string
}

// DefaultConfig returns Kafka's defaults. The caller must set NewID and Image.
func DefaultConfig() Config {
	return Config{
		MinSessionTimeout:     6 * time.Second,
		MaxSessionTimeout:     30 * time.Minute,
		InitialRebalanceDelay: 3 * time.Second,
		MaxSize:               1<<31 - 1,
		OffsetsRetention:      7 * 24 * time.Hour,
		OffsetsRetentionCheck: 10 * time.Minute,
		OffsetMetadataMaxSize: 4096,

		ConsumerSessionTimeout:    45 * time.Second,
		ConsumerHeartbeatInterval: 5 * time.Second,
		ConsumerBatchFrom:         100,
		ConsumerMaxSize:           1<<31 - 1,
		ConsumerAssignors:         Assignors(),
		MigrationPolicy:           MigrateBoth,
	}
}

// times returns the session timeout and heartbeat interval of a consumer-protocol group. Members pick up a
// configuration change with their next heartbeat.
func (c *Config) times(groupID string) metadata.GroupTimes {
	return c.Image().GroupTimes(groupID, metadata.GroupTimes{Session: c.ConsumerSessionTimeout, Heartbeat: c.ConsumerHeartbeatInterval})
}

// newMemberJoinTimeout is how long a new member's join may take, regardless of its session timeout.
const newMemberJoinTimeout = 5 * time.Minute
