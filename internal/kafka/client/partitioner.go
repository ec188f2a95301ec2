package client

import (
	"encoding/binary"
	"hash/crc32"

	"github.com/leatlog/leat/internal/kafka/record"
)

// PartitionOf returns which of n partitions Kafka's Java client chooses for a key: the murmur2 hash without its sign
// bit, modulo n. Joins rely on every producer making the same choice.
func PartitionOf(key []byte, n int32) int32 {
	return int32(murmur2(key)&0x7fffffff) % n
}

// KeyHash returns the murmur2 hash by which Kafka's clients choose the partition of a key.
func KeyHash(key []byte) uint32 { return murmur2(key) }

// PartitionBy returns which of n partitions the given partitioner chooses for a key. [record.OtherHash] represents an
// unknown partitioner, so it is simulated with a hash unrelated to Kafka's.
func PartitionBy(by record.Partitioner, key []byte, n int32) int32 {
	switch by {
	case record.KafkaHash:
		return PartitionOf(key, n)
	case record.LibrdkafkaHash:
		return int32(crc32.ChecksumIEEE(key) % uint32(n))
	}
	// sarama uses the absolute value of the remainder of the signed hash.
	p := int32(fnv1a(key)) % n
	return max(p, -p)
}

// ReferencePartitionOf returns which of n partitions sarama.NewReferenceHashPartitioner and kafka-go's ReferenceHash
// choose for a key. Unlike [record.SaramaHash], they drop the hash's sign bit.
func ReferencePartitionOf(key []byte, n int32) int32 { return int32(fnv1a(key)&0x7fffffff) % n }

// fnv1a is the 32-bit FNV-1a hash. Unlike hash/fnv, it does not allocate.
func fnv1a(b []byte) uint32 {
	h := uint32(2166136261)
	for _, c := range b {
		h = (h ^ uint32(c)) * 16777619
	}
	return h
}

// murmur2 is the 32-bit MurmurHash2 with the seed of Kafka's clients.
func murmur2(b []byte) uint32 {
	const (
		seed = 0x9747b28c
		m    = 0x5bd1e995
		r    = 24
	)
	h := uint32(seed) ^ uint32(len(b))
	for ; len(b) >= 4; b = b[4:] {
		k := binary.LittleEndian.Uint32(b)
		k *= m
		k ^= k >> r
		k *= m
		h *= m
		h ^= k
	}
	switch len(b) {
	case 3:
		h ^= uint32(b[2]) << 16
		fallthrough
	case 2:
		h ^= uint32(b[1]) << 8
		fallthrough
	case 1:
		h ^= uint32(b[0])
		h *= m
	}
	h ^= h >> 13
	h *= m
	h ^= h >> 15
	return h
}
