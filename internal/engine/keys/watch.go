package keys

import (
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/kafka/record"
)

// sampleInterval is how often a topic's keys are sampled. Sampling repeats because a producer with a different
// partitioner can start at any time.
const sampleInterval = 10 * time.Minute

// confirmAfter is the delay before resampling when a sample suggests an unknown partitioner. It gives the app time to
// learn of added partitions.
const confirmAfter = 30 * time.Second

// Watch periodically samples a topic's keys, and reports producers that don't use Kafka's default partitioner. A
// sample covers all partitions that this process reads. Watch is safe for concurrent use.
type Watch struct {
	topic string
	// found is called once. by is record.OtherHash if the partitioner is not known.
	found func(topic string, by record.Partitioner)
	// split is called once if the same keys appear in several partitions.
	split  func(topic string)
	splits splits

	next atomic.Int64 // start of the next sample, in Unix nanoseconds

	mu     sync.Mutex
	sample Sample
	others int // consecutive samples with record.OtherHash
}

// Sample adds records of a partition to the current sample, if there is one.
func (w *Watch) Sample(now time.Time, partition, partitions int32, records []plan.Record) {
	if w.splits.add(now, partition, partitions, records) {
		w.split(w.topic)
	}
	if now.UnixNano() < w.next.Load() {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if now.UnixNano() < w.next.Load() {
		return
	}
	for i := range records {
		if w.sample.Add(records[i].Key, partition, partitions) {
			w.conclude(now)
			return
		}
	}
}

// conclude ends a sample.
func (w *Watch) conclude(now time.Time) {
	by := w.sample.Partitioner()
	w.sample = Sample{}
	w.next.Store(now.Add(sampleInterval).UnixNano())
	if by == record.OtherHash {
		w.others++
		w.next.Store(now.Add(confirmAfter).UnixNano())
	} else {
		w.others = 0
	}
	// Report an unknown partitioner only after two samples in a row. A single sample can be wrong if producers start
	// using added partitions before the app learns of them.
	if by == record.KafkaHash || (by == record.OtherHash && w.others < 2) {
		return
	}
	w.next.Store(math.MaxInt64)
	w.found(w.topic, by)
}

// Watches returns a [Watch] for each source topic that must be partitioned by Kafka's default partitioner.
//
// found reports a different partitioner, or record.OtherHash for an unrecognized one. split reports keys that appear in
// several partitions. Each is called at most once per topic.
func Watches(p *plan.Physical, found func(topic string, by record.Partitioner), split func(topic string)) map[string]*Watch {
	watches := make(map[string]*Watch)
	for _, sub := range p.SubTopologies {
		for _, s := range sub.Sources {
			if s.Keyed && !s.Internal && !s.Redrive {
				watches[s.Name] = &Watch{topic: s.Name, found: found, split: split}
			}
		}
	}
	return watches
}
