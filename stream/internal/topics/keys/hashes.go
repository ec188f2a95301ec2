package keys

import (
	"math"
	"slices"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/kafka/record"
)

// Hash names a partitioner that the package recognizes. The names are stored in notes.
type Hash string

// Murmur2 is the hash of Kafka's default partitioner, and of Leat's own topics.
const Murmur2 Hash = "murmur2"

type knownHash struct {
	name Hash
	// declared is what a program passes to PartitionedBy.
	declared    record.Partitioner
	partitionOf func(key []byte, n int32) int32
}

// hashes lists the recognized partitioners, with Kafka's first. [Sighting.Fits] stores their positions, so only append.
var hashes = [...]knownHash{
	{Murmur2, record.KafkaHash, client.PartitionOf},
	{"FNV-1a", record.SaramaHash, func(key []byte, n int32) int32 { return client.PartitionBy(record.SaramaHash, key, n) }},
	{"FNV-1a without its sign bit", record.SaramaHash, client.ReferencePartitionOf},
	{"CRC-32", record.LibrdkafkaHash, func(key []byte, n int32) int32 { return client.PartitionBy(record.LibrdkafkaHash, key, n) }},
}

// hashNamed returns one of the hashes, or nil.
func hashNamed(name Hash) *knownHash {
	for i := range hashes {
		if hashes[i].name == name {
			return &hashes[i]
		}
	}
	return nil
}

// position returns the hash's index in hashes.
func (h *knownHash) position() int {
	return slices.IndexFunc(hashes[:], func(other knownHash) bool { return other.name == h.name })
}

// follows is the fraction of keys that the right partitioner is expected to predict. It is below 1 because producers
// may choose a few records' partitions explicitly.
const follows = 0.98

// weightOf returns one key's evidence for a hash, in Wald's sequential probability ratio test (1945).
//
// With n partitions, a wrong hash predicts a key's partition with probability 1/n. The weight is the logarithm of a ratio: the
// likelihood of the outcome if the hash was used, divided by the likelihood if it wasn't. For a wrong hash, the
// probability that the sum of the weights ever reaches -log(p) is below p, regardless of the number of keys.
func weightOf(fits bool, n int32) float64 {
	chance := 1 / float64(n)
	if fits {
		return math.Log(follows / chance)
	}
	return math.Log((1 - follows) / (1 - chance))
}

// falseAdoption is the acceptable probability that a [Rule] adopts a hash which its producers don't use.
const falseAdoption = 1e-9

// FNV and CRC mix their input poorly. With numbered keys, they can agree with a partitioner such as "ID modulo 4" for dozens of keys in
// a row, and for most keys overall. So they are proven only by keysForWeakHash keys, of which nearly all fit.
const (
	keysForWeakHash  = 128
	shareForWeakHash = 0.95
)

// evidence counts a topic's distinct keys, and those that fit each of the hashes.
type evidence struct {
	keys    int
	fitting [len(hashes)]int
}

// with returns the evidence with further keys.
func (e evidence) with(keys []Sighting) evidence {
	e.keys += len(keys)
	for _, key := range keys {
		for i := range hashes {
			if key.fits(i) {
				e.fitting[i]++
			}
		}
	}
	return e
}

// proves returns the hash that the keys fit beyond doubt, or nil. n is the number of partitions.
func (e evidence) proves(n int32) *knownHash {
	for i, fitting := range e.fitting {
		isWeak := hashes[i].name != Murmur2
		if isWeak && (e.keys < keysForWeakHash || float64(fitting) < shareForWeakHash*float64(e.keys)) {
			continue
		}
		if float64(fitting)*weightOf(true, n)+float64(e.keys-fitting)*weightOf(false, n) >= -math.Log(falseAdoption) {
			return &hashes[i]
		}
	}
	return nil
}
