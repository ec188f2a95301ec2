package record

import "errors"

// ErrRejected is the error for a record that is too large for its topic or has a timestamp that the topic does not
// accept.
var ErrRejected = errors.New("the cluster rejects the record")

// Partitioner is a method to choose the partition of a key.
type Partitioner string

// The known partitioners.
const (
	// KafkaHash is murmur2, as in Kafka's Java client, franz-go and Leat.
	KafkaHash Partitioner = ""
	// SaramaHash is 32-bit FNV-1a, as in sarama, goka and kafka-go.
	SaramaHash Partitioner = "sarama"
	// LibrdkafkaHash is CRC-32, as in librdkafka and the clients that use it.
	LibrdkafkaHash Partitioner = "librdkafka"
	// OtherHash is any other partitioner.
	OtherHash Partitioner = "other"
)
