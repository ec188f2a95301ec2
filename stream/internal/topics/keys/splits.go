package keys

import (
	"maps"
	"sync"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
)

const (
	// fewSplits is how many keys must appear in two partitions before that is reported. One or two could be records that
	// someone wrote by hand.
	fewSplits = 3
	// keysOfBatch is how many keys of each fetched batch are examined.
	keysOfBatch = 16
)

// splits detects keys that appear in two partitions of a topic. It is safe for concurrent use.
//
// An app that reads only one topic works with any partitioner, as long as it is used consistently. But if a producer
// changes its partitioner, or two producers disagree, a key's state is split across two tasks. Detecting that
// requires no statistics, so it takes fewer keys than a [Sample].
type splits struct {
	mu sync.Mutex
	// places maps the hashes of sampled keys to their partitions. Each sweep evicts the keys that haven't been seen since
	// the previous one.
	places map[uint64]place
	swept  time.Time
	found  int
}

type place struct {
	partition     int32
	recent, split bool
}

// add examines a partition's records. It returns true once, when it has found fewSplits split keys.
func (s *splits) add(now time.Time, partition, partitions int32, records []plan.Record) (proven bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if now.Sub(s.swept) >= sampleInterval {
		s.sweep(now)
	}
	for i := 0; i < min(len(records), keysOfBatch) && s.found < fewSplits; i++ {
		key := records[i].Key
		hash := xxhash.Sum64(key)
		was, known := s.places[hash]
		newlySplit := was.partition != partition && !was.split
		switch {
		case len(key) == 0 || (!known && len(s.places) >= maxKeys):
			continue
		case !known:
			was.partition = partition
		case newlySplit && (isStray(key, partition, partitions) || isStray(key, was.partition, partitions)):
			was.split = true
			s.found++
			proven = s.found == fewSplits
		}
		was.recent = true
		s.places[hash] = was
	}
	return proven
}

func (s *splits) sweep(now time.Time) {
	s.swept = now
	if s.places == nil {
		s.places = map[uint64]place{}
	}
	maps.DeleteFunc(s.places, func(_ uint64, p place) bool { return !p.recent })
	for hash, p := range s.places {
		p.recent = false
		s.places[hash] = p
	}
}

// isStray reports whether Kafka's partitioner would never put key in partition, even if the topic had fewer
// partitions. Smaller counts matter because a rescale leaves a key's records in both its old and its new partition.
func isStray(key []byte, partition, partitions int32) bool {
	return partition < partitions && !fitsFewer(int32(client.KeyHash(key)&0x7fffffff), partition, partitions+1)
}
