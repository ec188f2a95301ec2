package stream

import (
	"fmt"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/leatlog/leat/internal/app/plan"
	"github.com/leatlog/leat/stream/internal/keys"
)

// PartitionerError means that the producers of a topic use another partitioner than Kafka's clients, but an operator of
// the app relies on the partitions of the keys. The App continues and reports the error once for each topic to
// Config.OnError.
type PartitionerError struct {
	Topic string
	// Partitioner is the partitioner of the producers: topology.SaramaHash or topology.LibrdkafkaHash.
	Partitioner plan.Partitioner
}

// Error implements error.
func (e *PartitionerError) Error() string {
	clients, option, setting := "sarama and goka", "SaramaHash", "sarama.NewMurmur2Partitioner"
	if e.Partitioner == plan.LibrdkafkaHash {
		clients, option, setting = "librdkafka and clients based on it", "LibrdkafkaHash", "partitioner=murmur2_random"
	}
	return fmt.Sprintf("topic %q has its keys in the partitions that %s choose by default, not in those of Kafka's clients, "+
		"so joins with topics of other producers miss most matches, and queries by key miss most keys: "+
		"add topology.PartitionedBy(topology.%s) to the From of this topic, or set %s in its producers and write the topic again",
		e.Topic, clients, option, setting)
}

// sampleInterval is the time between two samples of the keys of a topic. A producer with another partitioner can start
// at any time.
const sampleInterval = 10 * time.Minute

// keyWatch checks samples of the keys of a topic, and reports if the producers use another partitioner than Kafka's
// clients. A sample has keys of all partitions that this process reads. keyWatch is safe for concurrent use.
type keyWatch struct {
	topic string
	// found is called once. by is plan.OtherHash if the partitioner is not known.
	found func(topic string, by plan.Partitioner)

	next atomic.Int64 // begin of the next sample, in nanoseconds since the epoch

	mu     sync.Mutex
	sample keys.Sample
	others int // consecutive samples with plan.OtherHash
}

// look adds records of a partition to the current sample, if there is one.
func (w *keyWatch) look(now time.Time, partition, partitions int32, records []plan.Record) {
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
func (w *keyWatch) conclude(now time.Time) {
	by := w.sample.Partitioner()
	w.sample = keys.Sample{}
	w.next.Store(now.Add(sampleInterval).UnixNano())
	if by == plan.OtherHash {
		w.others++
	} else {
		w.others = 0
	}
	// When a topic gets more partitions, producers may use them before the app knows them.
	if by == plan.KafkaHash || by == plan.OtherHash && w.others < 2 {
		return
	}
	w.next.Store(math.MaxInt64)
	w.found(w.topic, by)
}

// watchKeys returns the keyWatch of a source, or nil if the partitions of the keys do not matter.
func (a *App) watchKeys(s plan.Source) *keyWatch {
	if !s.Keyed || s.Internal || s.Redrive {
		return nil
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	w := a.keys[s.Name]
	if w == nil {
		w = &keyWatch{topic: s.Name, found: a.foundPartitioner}
		a.keys[s.Name] = w
	}
	return w
}

func (a *App) foundPartitioner(topic string, by plan.Partitioner) {
	if by == plan.OtherHash {
		a.log.Info().Str("topic", topic).Msg("the producers of this topic use another partitioner than Kafka's clients; " +
			"if you join it with topics of other producers, add topology.PartitionedBy(topology.OtherHash) to its From")
		return
	}
	err := &PartitionerError{Topic: topic, Partitioner: by}
	a.log.Warn().Err(err).Str("topic", topic).Msg("the keys of a topic are in the wrong partitions")
	a.status.report(err)
}

// lookAtKeys passes the records of a source to its keyWatch.
func (r *running) lookAtKeys(s *source) {
	if n := r.layout.Partitions[s.partition.Topic]; s.keys != nil && n > 1 {
		s.keys.look(r.worker.now, s.partition.Partition, n, s.chunk.Records)
	}
}
