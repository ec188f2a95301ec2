// Package keys finds out from a sample of keys whether the producers of a topic use the partitioner of Kafka's clients.
//
// A key in another partition than Kafka's partitioner would choose proves nothing, because the topic may have had fewer
// partitions when the record was written. But for some keys, Kafka's partitioner would not choose the partition with any
// number of partitions. These strays show that a producer uses another partitioner.
//
// To find out which one, the package weighs each misplaced key. A partitioner that was not used predicts the partition
// of a key by chance, with a probability of 1/n for n partitions. The weight is the ratio of the probabilities with and
// without that partitioner. The package names a partitioner when the product of all weights reaches 1/falseName (Wald's
// sequential probability ratio test, 1945). The probability that this happens by chance is below falseName, however many
// keys the sample has.
//
// [Oldest] answers the opposite question: whether misplaced keys are from the time when the topic had fewer partitions.
package keys

import (
	"hash/crc32"
	"math"

	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/kafka/client"
)

const (
	// falseName limits the probability that a sample names the wrong partitioner. It is low, because an app takes
	// samples for years.
	falseName = 1e-11
	// follows is the expected share of misplaced keys that a partitioner predicts if it was used. A few records may have
	// an explicit partition.
	follows = 0.98
	// fewStrays is the number of strays that is necessary to name a partitioner. manyStrays is the number for an unknown
	// partitioner, and then they must also be one in strayShare of all keys.
	fewStrays  = 8
	manyStrays = 32
	strayShare = 10
	// maxKeys and maxRecords limit the size of a sample.
	maxKeys    = 512
	maxRecords = 16384
)

// others contains the partitioners that the package recognizes.
var others = [...]struct {
	name        plan.Partitioner
	partitionOf func(key []byte, n int32) int32
}{
	{plan.SaramaHash, func(key []byte, n int32) int32 { return client.PartitionBy(plan.SaramaHash, key, n) }},
	{plan.SaramaHash, client.ReferencePartitionOf},
	{plan.LibrdkafkaHash, func(key []byte, n int32) int32 { return client.PartitionBy(plan.LibrdkafkaHash, key, n) }},
}

// Sample is a sample of the keys of a topic. The zero value is an empty sample. It is not safe for concurrent use.
type Sample struct {
	partitions int32
	seen       map[uint64]struct{} // hashes of the keys, because each key counts once
	records    int
	strays     int
	weights    [len(others)]float64 // logarithms of the products
}

// Add adds the key of a record, which can be nil, and reports whether the sample is complete. partitions is the number
// of partitions of the topic.
func (s *Sample) Add(key []byte, partition, partitions int32) (complete bool) {
	if partitions != s.partitions {
		*s = Sample{partitions: partitions, seen: make(map[uint64]struct{})}
	}
	s.records++
	if len(key) == 0 { // producers choose a random partition, and librdkafka does so also for an empty key
		return s.complete()
	}
	hash := client.KeyHash(key)
	id := uint64(hash)<<32 | uint64(crc32.ChecksumIEEE(key))
	if _, known := s.seen[id]; known {
		return s.complete()
	}
	s.seen[id] = struct{}{}
	if positive := int32(hash & 0x7fffffff); positive%partitions != partition { // see client.PartitionOf
		s.misplaced(key, positive, partition)
	}
	return s.complete()
}

// misplaced weighs a key for which Kafka's partitioner, which uses the remainder of hash, would choose another partition.
func (s *Sample) misplaced(key []byte, hash, partition int32) {
	chance := 1 / float64(s.partitions)
	for i, other := range others {
		if other.partitionOf(key, s.partitions) == partition {
			s.weights[i] += math.Log(follows / chance)
		} else {
			s.weights[i] += math.Log((1 - follows) / (1 - chance))
		}
	}
	if !fitsFewer(hash, partition, s.partitions) {
		s.strays++
	}
}

func (s *Sample) complete() bool {
	return s.named() != plan.KafkaHash || len(s.seen) >= maxKeys || s.records >= maxRecords
}

// named returns the recognized partitioner, or plan.KafkaHash if there is none.
func (s *Sample) named() plan.Partitioner {
	if s.strays >= fewStrays {
		for i, weight := range s.weights {
			if weight >= -math.Log(falseName) {
				return others[i].name
			}
		}
	}
	return plan.KafkaHash
}

// Partitioner returns the partitioner of the producers. It returns plan.OtherHash for an unknown one, and plan.KafkaHash
// also if the sample is too small.
func (s *Sample) Partitioner() plan.Partitioner {
	name := s.named()
	if name == plan.KafkaHash && s.strays >= manyStrays && s.strays*strayShare >= len(s.seen) {
		return plan.OtherHash
	}
	return name
}
