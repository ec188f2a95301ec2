package command

import "github.com/leatlog/leat/internal/kafka/client"

// TopicCopy describes the copy that replaces a deleted topic.
type TopicCopy struct {
	Name           string
	OriginalID, ID [16]byte
	Partitions     int32
	// Cut means that the original had lost its oldest records.
	Cut bool
	// Offset translates an offset in the original into the equivalent position in the copy.
	Offset func(partition int32, original int64) int64
	// EndOf returns the end offset that another topic, which has one partition, had at the copied instant. It returns 0 for a
	// topic that was created later.
	EndOf func(topic *client.Topic) int64
}
