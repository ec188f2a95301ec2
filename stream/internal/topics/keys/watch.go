package keys

import (
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/leatlog/leat/internal/kafka/record"
	"github.com/leatlog/leat/internal/plan"
)

// sampleInterval is how often a topic's keys are sampled. Sampling repeats because a producer with a different
// partitioner can start at any time.
const sampleInterval = 10 * time.Minute

// Watch periodically samples a topic's keys, and reports producers that don't use Kafka's default partitioner. A
// sample covers all partitions that this process reads. Watch is safe for concurrent use.
type Watch struct {
	topic string
	// found is called whenever the sample suggests another partitioner than before. See [Sample.Partitioner].
	found func(topic string, by record.Partitioner)
	// split is called once if the same keys appear in several partitions.
	split  func(topic string)
	splits splits

	next atomic.Int64 // start of the next sample, in Unix nanoseconds

	mu       sync.Mutex
	sample   Sample
	reported record.Partitioner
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
	complete := false
	for i := 0; i < len(records) && !complete; i++ {
		complete = w.sample.Add(records[i].Key, partition, partitions)
	}
	// Don't wait for the sample to be complete, because a small table may never complete it.
	if by := w.sample.Partitioner(); by != w.reported {
		w.reported = by
		w.found(w.topic, by)
	}
	if complete {
		w.endSample(now)
	}
}

// endSample schedules the next sample, unless this one has found a different partitioner.
func (w *Watch) endSample(now time.Time) {
	w.sample = Sample{}
	if w.reported == record.KafkaHash {
		w.next.Store(now.Add(sampleInterval).UnixNano())
	} else {
		w.next.Store(math.MaxInt64)
	}
}

// Watches returns a [Watch] for each source topic that must be partitioned by Kafka's default partitioner.
//
// found reports a different partitioner, or record.OtherHash for one that can't be named yet. If more keys show that the first
// ones were exceptions, it reports record.KafkaHash. split reports keys that appear in several partitions, once per topic.
func Watches(p *plan.Physical, found func(topic string, by record.Partitioner), split func(topic string)) map[string]*Watch {
	watches := make(map[string]*Watch)
	for _, s := range p.Sources() {
		if s.Keyed && !s.Internal && !s.Redrive {
			watches[s.Name] = &Watch{topic: s.Name, found: found, split: split}
		}
	}
	return watches
}
