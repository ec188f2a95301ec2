package monitor

import "fmt"

// PartitionerError means that a topic's producers don't use Kafka's default partitioner, although one of the app's
// operators depends on it. The app keeps running, and reports the error to Config.OnError once per topic.
type PartitionerError struct {
	Topic string
	// Partitioner names the partitioner that the producers use: "sarama" or "librdkafka". See topology.Partitioner.
	Partitioner string
}

// Error implements error.
func (e *PartitionerError) Error() string {
	clients := "sarama and goka"
	option := "SaramaHash"
	setting := "sarama.NewMurmur2Partitioner"
	if e.Partitioner == "librdkafka" {
		clients = "librdkafka and clients based on it"
		option = "LibrdkafkaHash"
		setting = "partitioner=murmur2_random"
	}
	return fmt.Sprintf("topic %q was written with the default partitioner of %s, which differs from Kafka's, "+
		"so joins with other producers' topics miss most matches, and queries by key miss most keys: "+
		"add topology.PartitionedBy(topology.%s) to the From of this topic, or set %s in its producers and write the topic again",
		e.Topic, clients, option, setting)
}
