package keys

import (
	"hash/crc32"
	"math"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/kafka/record"
)

const (
	// falseName is the acceptable probability that a sample identifies the wrong partitioner. See [weightOf].
	falseName = 1e-11
	// fewStrays is the least number of strays that can name a partitioner.
	fewStrays = 8
	// If less than 1/strayShare of the keys are strays, they are taken for records that someone wrote by hand.
	strayShare = 10
	// maxKeys and maxRecords limit the size of a sample.
	maxKeys    = 512
	maxRecords = 16384
)

// Sample determines whether a topic's producers use Kafka's default partitioner.
//
// A key is misplaced if Kafka's partitioner would choose a different partition for it. That alone proves nothing,
// because the topic may have had fewer partitions when the record was written. But some misplaced keys don't fit any
// smaller partition count either. These keys are called strays. A stray proves that a producer uses a different
// partitioner, so even a table with a few rows is noticed. Naming that partitioner takes more keys.
//
// The zero value is an empty sample. It is not safe for concurrent use.
type Sample struct {
	partitions int32
	seen       map[uint64]struct{} // hashes of the keys, because each key counts once
	records    int
	strays     int
	weights    [len(hashes)]float64 // the misplaced keys' evidence for each hash
}

// Add adds the key of a record, which can be nil, and reports whether the sample is complete. partitions is the number
// of partitions of the topic.
func (s *Sample) Add(key []byte, partition, partitions int32) (complete bool) {
	if partitions != s.partitions {
		*s = Sample{partitions: partitions, seen: make(map[uint64]struct{})}
	}
	s.records++
	if len(key) == 0 { // a nil key goes to a random partition, and in librdkafka so does an empty key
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

// misplaced updates the weights for a key that Kafka's partitioner would have put in a different partition.
func (s *Sample) misplaced(key []byte, hash, partition int32) {
	for i := range hashes {
		s.weights[i] += weightOf(hashes[i].partitionOf(key, s.partitions) == partition, s.partitions)
	}
	if !fitsFewer(hash, partition, s.partitions) {
		s.strays++
	}
}

func (s *Sample) complete() bool {
	return s.named() != record.KafkaHash || len(s.seen) >= maxKeys || s.records >= maxRecords
}

// named returns the recognized partitioner, or record.KafkaHash if there is none.
func (s *Sample) named() record.Partitioner {
	if s.strays >= fewStrays {
		for i, weight := range s.weights {
			if weight >= -math.Log(falseName) {
				return hashes[i].declared
			}
		}
	}
	return record.KafkaHash
}

// HasStrays reports whether any key is a stray. That is too little evidence to stop an app, but enough to advise caution.
func (s *Sample) HasStrays() bool { return s.strays > 0 }

// Partitioner returns the producers' partitioner. It returns record.OtherHash if that isn't Kafka's but can't be named, either
// because it is unknown or because the sample is small. If nothing speaks against Kafka's, it returns record.KafkaHash.
func (s *Sample) Partitioner() record.Partitioner {
	name := s.named()
	if name == record.KafkaHash && s.isCommon(s.strays) {
		return record.OtherHash
	}
	return name
}

// isCommon reports whether that many of the sample's keys are too many to have been written by hand.
func (s *Sample) isCommon(keys int) bool { return keys > 0 && keys*strayShare >= len(s.seen) }
