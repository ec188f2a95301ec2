package keys

import (
	"maps"
	"sync"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/kafka/client"
)

const (
	// fewSplits is the number of keys that must have come in two partitions. One or two can be records that somebody has written by hand.
	fewSplits = 3
	// keysOfBatch is how many keys of each fetched batch are examined.
	keysOfBatch = 16
)

// splits finds keys that come in two partitions of a topic.
//
// An app that reads only one topic is right with any partitioner, so another one than Kafka's is no problem by itself. But if a producer changes
// it, or two producers have different ones, the state of a key is split over two tasks. No statistics are needed to see that, so it needs
// fewer keys than a [Sample]. It is safe for concurrent use.
type splits struct {
	mu sync.Mutex
	// places has some keys by their hashes. Those that have not come since swept make room for others at the next sweep.
	places map[uint64]place
	swept  time.Time
	found  int
}

type place struct {
	partition     int32
	recent, split bool
}

// add examines records of a partition, and reports whether they have completed the proof. It does that only once.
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

// isStray reports whether Kafka's partitioner would not choose a partition for a key, also if the topic had fewer. After a rescale, the
// records of a key are in its former and in its new partition.
func isStray(key []byte, partition, partitions int32) bool {
	return partition < partitions && !fitsFewer(int32(client.KeyHash(key)&0x7fffffff), partition, partitions+1)
}
