package keys

import (
	"math"
	"slices"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/kafka/record"
)

const (
	// oldestKeys and oldestRecords limit the sample of one partition.
	oldestKeys    = 64
	oldestRecords = 1024
	// falseResize limits the probability of mistaking a different partitioner for added partitions. An app takes this
	// sample only once.
	falseResize = 1e-6
)

// Oldest is a sample of the first keys in the partitions of a topic. It finds out whether they were written when the topic had fewer
// partitions. It is not safe for concurrent use.
//
// The cluster does not remember that partitions were added, and a key in an unexpected partition can also come from another
// partitioner. But if Kafka's partitioner has written the topic, each partition begins with a run of keys that all belong there with
// one number of partitions: the number that the topic had at that time. For any other partitioner, a run of k keys that fit n
// partitions has a probability of 1/n^k.
//
// One case remains open. If all records are in the first partition, the topic may have had only that one, or its producers may
// choose it explicitly.
type Oldest struct {
	partitions int32
	hashes     [][]int32 // each partition's distinct keys, in order of appearance
	records    []int
	all        Sample
}

// NewOldest returns an empty sample for a topic with the given current partition count.
func NewOldest(partitions int32) *Oldest {
	return &Oldest{partitions: partitions, hashes: make([][]int32, partitions), records: make([]int, partitions)}
}

// Add adds a partition's next key, which may be nil. It reports whether that partition's sample is complete.
func (o *Oldest) Add(key []byte, partition int32) (complete bool) {
	o.records[partition]++
	o.all.Add(key, partition, o.partitions)
	if hash := positiveHash(key); len(key) > 0 && !slices.Contains(o.hashes[partition], hash) {
		o.hashes[partition] = append(o.hashes[partition], hash)
	}
	return len(o.hashes[partition]) >= oldestKeys || o.records[partition] >= oldestRecords
}

// Partitioner returns the partitioner of the producers, or record.OtherHash for an unknown one. known is false if the keys are too few to
// tell, or if added partitions could explain them.
func (o *Oldest) Partitioner() (by record.Partitioner, known bool) {
	if by := o.all.Partitioner(); by != record.KafkaHash {
		return by, true
	}
	moved, strays := o.misplaced()
	return record.KafkaHash, moved+strays == 0 && float64(len(o.all.seen))*math.Log(float64(o.partitions)) >= -math.Log(falseName)
}

// HasMisplaced reports whether any key isn't in the partition that Kafka's hash gives.
func (o *Oldest) HasMisplaced() bool {
	moved, strays := o.misplaced()
	return moved+strays > 0
}

// IsOftenMisplaced is like HasMisplaced, but tolerates a few records that someone wrote by hand.
func (o *Oldest) IsOftenMisplaced() bool {
	moved, strays := o.misplaced()
	return o.all.isCommon(moved + strays)
}

// MayBeResized reports whether some keys are misplaced, and added partitions would explain all of them.
func (o *Oldest) MayBeResized() bool {
	moved, strays := o.misplaced()
	return moved > 0 && strays == 0
}

// IsResized reports whether partitions were almost certainly added after the topic's first records were written. It
// tolerates a few records with explicitly chosen partitions.
func (o *Oldest) IsResized() bool {
	moved, strays := o.misplaced()
	return moved >= fewStrays && strays*strayShare <= moved && o.weight() >= -math.Log(falseResize)
}

// misplaced counts the keys that Kafka's partitioner would now put elsewhere. moved counts those that fit a smaller
// partition count, and strays counts the rest. A key that appears in several partitions counts once.
func (o *Oldest) misplaced() (moved, strays int) {
	seen := map[int32]bool{}
	for p, hashes := range o.hashes {
		for _, hash := range hashes {
			if seen[hash] || hash%o.partitions == int32(p) {
				continue
			}
			seen[hash] = true
			if fitsFewer(hash, int32(p), o.partitions) {
				moved++
			} else {
				strays++
			}
		}
	}
	return moved, strays
}

// weight returns the negative log probability that a different partitioner produced the partitions' initial runs by
// chance. It picks each partition's best run, so it corrects for the number of runs tried.
func (o *Oldest) weight() (sum float64) {
	for p, hashes := range o.hashes {
		if len(hashes) == 0 {
			continue
		}
		best := 0.0
		for n := int32(p) + 1; n <= o.partitions; n++ {
			run := 0
			for run < len(hashes) && hashes[run]%n == int32(p) {
				run++
			}
			best = max(best, float64(run)*math.Log(float64(n)))
		}
		sum += best - math.Log(float64((int(o.partitions)-p)*(len(hashes)+1)))
	}
	return sum
}

// positiveHash returns the number whose remainder is the partition of a key, see [client.PartitionOf].
func positiveHash(key []byte) int32 { return int32(client.KeyHash(key) & 0x7fffffff) }

// fitsFewer reports whether Kafka's partitioner would choose a partition for a hash if the topic had fewer partitions.
func fitsFewer(hash, partition, partitions int32) bool {
	for n := partition + 1; n < partitions; n++ {
		if hash%n == partition {
			return true
		}
	}
	return false
}
