package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/sync/semaphore"

	"github.com/leatlog/leat/internal/kafka/record"
	"github.com/leatlog/leat/internal/pause"
)

// ErrUnacknowledged means that the cluster hasn't acknowledged a write. The records may already be in the log, or may
// still arrive there.
var ErrUnacknowledged = errors.New("the cluster has not acknowledged the write, so its records may or may not have been written")

// Writer writes to one topic from any number of goroutines. Concurrent calls share batches, but each call has its own
// result. A [Producer] uses half as much CPU per record, but it belongs to one goroutine and any error fails it as a
// whole.
type Writer struct {
	client *Client
	topic  string
	kgo    kgoClient
	// room limits the unacknowledged bytes, including bytes from calls that have already returned.
	room *semaphore.Weighted
	// limits is nil until the topic has been looked up.
	limits     atomic.Pointer[limits]
	forgetting sync.Mutex
}

const (
	writerRoom = 64 << 20
	// writerRefresh is how often a writer checks for new partitions. Until it notices them, keys go to their previous
	// partitions.
	writerRefresh = 2 * time.Second
	// standardBatchBytes is the default max.message.bytes of old Kafka versions. Newer versions allow slightly more.
	standardBatchBytes = 1_000_012
)

// NewWriter returns a writer. It does not connect yet.
func (c *Client) NewWriter(topic string, codec record.Codec) (*Writer, error) {
	w := &Writer{client: c, topic: topic, room: semaphore.NewWeighted(writerRoom)}
	codecs := []kgo.CompressionCodec{kgo.NoCompression(), kgo.GzipCompression(), kgo.SnappyCompression(), kgo.Lz4Compression(), kgo.ZstdCompression()}
	k, err := kgo.NewClient(append(kgoOptions(c),
		kgo.ProducerBatchCompression(codecs[codec]),
		kgo.ProducerLinger(0), // no need to linger: records accumulate while a request is in flight
		kgo.ProducerBatchMaxBytesFn(func(string) int32 { return int32(w.batchBytes()) }),
		kgo.MaxBufferedRecords(math.MaxInt32), // w.room enforces the limit instead
		kgo.RecordPartitioner(writerPartitioner{}),
		kgo.MetadataMaxAge(writerRefresh), kgo.MetadataMinAge(writerRefresh/8),
	)...)
	if err != nil {
		return nil, fmt.Errorf("client: %w", err)
	}
	w.kgo = k
	return w, nil
}

// Close closes the writer. Pending Write calls return [ErrUnacknowledged].
func (w *Writer) Close() { w.kgo.Close() }

// Write writes records and waits until all in-sync replicas have them. Records are partitioned by key, or randomly if
// they have no key.
//
// Any error other than [ErrUnacknowledged] means that none of the records were written. The error wraps
// [record.ErrRejected] if the topic won't accept a record's size or timestamp.
func (w *Writer) Write(ctx context.Context, records ...record.Record) error {
	return w.write(ctx, records, func(int) int32 { return -1 })
}

// WriteToPartition writes records to one partition, regardless of their keys. See [Writer.Write].
func (w *Writer) WriteToPartition(ctx context.Context, partition int32, records ...record.Record) error {
	return w.write(ctx, records, func(int) int32 { return partition })
}

// WriteToAll writes a copy of the record to every partition. See [Writer.Write].
func (w *Writer) WriteToAll(ctx context.Context, r record.Record) error {
	count, err := w.Partitions(ctx)
	if err != nil {
		return err
	}
	return w.write(ctx, slices.Repeat([]record.Record{r}, count), func(i int) int32 { return int32(i) })
}

// Partitions returns the number of partitions that the topic has now. Later writes use all of them.
func (w *Writer) Partitions(ctx context.Context) (int, error) {
	topic, err := w.client.Topic(ctx, w.topic)
	if err != nil {
		return 0, err
	}
	count := len(topic.Partitions)
	return count, w.awaitPartitions(ctx, int32(count))
}

// awaitPartitions waits until kgo knows at least count partitions of the topic. It returns at once if kgo does not know the topic,
// because the first write looks it up.
func (w *Writer) awaitPartitions(ctx context.Context, count int32) error {
	knows := func(partition int32) bool {
		leader, _, err := kgoOf(w.kgo).PartitionLeader(w.topic, partition)
		return leader >= 0 || err != nil
	}
	// The wait needs a deadline, because kgo doesn't notice that a topic was re-created until a write fails.
	for deadline := time.Now().Add(writerRefresh); knows(0) && !knows(count-1) && time.Now().Before(deadline); {
		kgoOf(w.kgo).ForceMetadataRefresh()
		if !pause.For(ctx, 20*time.Millisecond) {
			return ctx.Err()
		}
	}
	return nil
}

// write writes records[i] to partition(i). A negative partition means that the record is partitioned by key.
func (w *Writer) write(ctx context.Context, records []record.Record, partition func(i int) int32) error {
	if err := checkTopics(ctx, kmsg.ACLOperationWrite, w.topic); err != nil {
		return err
	}
	limits, err := w.find(ctx)
	if err != nil {
		return err
	}
	sizes, err := limits.check(w.topic, w.batchBytes(), records)
	if err != nil {
		return err
	}
	results := make(chan error, len(records))
	for i := range records {
		if err := w.room.Acquire(ctx, sizes[i]); err != nil {
			if i > 0 {
				err = fmt.Errorf("%w: %w", ErrUnacknowledged, err)
			}
			return err
		}
		// Detach the context. If the first buffered record's context is canceled, kgo fails all of the partition's buffered
		// records, including other callers' records.
		kgoOf(w.kgo).Produce(context.WithoutCancel(ctx), w.record(&records[i], partition(i)), func(_ *kgo.Record, err error) {
			w.room.Release(sizes[i])
			results <- err
		})
	}
	var failed error
	unwritten := 0
	for range records {
		select {
		case err := <-results:
			if err == nil {
				continue
			}
			err = known(w.client.closedOr(err))
			failed = cmp.Or(failed, err)
			if errors.Is(err, ErrUnknownTopic) || errors.Is(err, ErrNotAuthorized) || refuses(err) {
				unwritten++
			}
		case <-ctx.Done():
			return fmt.Errorf("%w: %w", ErrUnacknowledged, ctx.Err())
		}
	}
	switch {
	case failed == nil:
		return nil
	case unwritten < len(records):
		return fmt.Errorf("%w: %w", ErrUnacknowledged, failed)
	case errors.Is(failed, ErrUnknownTopic):
		w.forget(limits)
		if _, err := w.find(ctx); err != nil {
			return err
		}
		return w.write(ctx, records, partition) // the topic was re-created, so try again
	case refuses(failed):
		return fmt.Errorf("%w: %w", record.ErrRejected, failed)
	}
	return failed
}

// record converts r for kgo. It copies the headers, because kgo may hold the record after Write returns.
func (w *Writer) record(r *record.Record, partition int32) *kgo.Record {
	out := &kgo.Record{Topic: w.topic, Partition: partition, Key: r.Key, Value: r.Value, Timestamp: time.UnixMilli(r.Timestamp)}
	for _, h := range r.Headers {
		out.Headers = append(out.Headers, kgo.RecordHeader{Key: h.Key, Value: slices.Clone(h.Value)})
	}
	return out
}

// forget makes the next write look up the topic again. On its own, kgo never picks up a re-created topic.
func (w *Writer) forget(found *limits) {
	w.forgetting.Lock()
	defer w.forgetting.Unlock()
	if w.limits.Load() == found { // otherwise a concurrent call has already purged the topic
		kgoOf(w.kgo).PurgeTopicsFromProducing(w.topic)
		w.limits.Store(nil)
	}
}

// find returns the topic's limits, looking them up on first use.
func (w *Writer) find(ctx context.Context) (*limits, error) {
	if l := w.limits.Load(); l != nil {
		return l, nil
	}
	if _, err := w.client.Topic(ctx, w.topic); err != nil {
		return nil, err
	}
	w.client.Outlast() // the cluster is reachable, so wait out any later outage
	l := w.client.limitsOf(ctx, w.topic)[w.topic]
	w.limits.Store(&l)
	return &l, nil
}

// check returns the records' sizes, or an error if the cluster would reject any of them. Sending such a record would
// fail the whole batch, including other callers' records.
func (l limits) check(topic string, batchBytes int, records []record.Record) ([]int64, error) {
	sizes := make([]int64, len(records))
	for i := range records {
		r := &records[i]
		size := RecordBound(r.Key, r.Value, r.Headers)
		if limit := batchBytes - record.HeaderSize; size > limit {
			return nil, fmt.Errorf("%w: it has %d bytes, but topic %q accepts only %d: make it smaller or increase max.message.bytes of the topic",
				record.ErrRejected, len(r.Key)+len(r.Value), topic, limit)
		}
		if err := l.checkTime(topic, r.Timestamp); err != nil {
			return nil, err
		}
		sizes[i] = int64(size)
	}
	return sizes, nil
}

// batchBytes returns the largest size of a batch before compression.
func (w *Writer) batchBytes() int {
	if l := w.limits.Load(); l != nil && l.batchBytes != math.MaxInt {
		return min(max(l.batchBytes, 512), writerRoom)
	}
	return standardBatchBytes
}

// writerPartitioner chooses the same partitions for keys as a [Producer].
type writerPartitioner struct{}

func (writerPartitioner) ForTopic(string) kgo.TopicPartitioner { return writerPartitioner{} }

// RequiresConsistency reports whether the record must wait if its partition has no leader.
func (writerPartitioner) RequiresConsistency(r *kgo.Record) bool {
	return r.Key != nil || r.Partition >= 0
}

func (writerPartitioner) Partition(r *kgo.Record, n int) int {
	switch {
	case r.Partition >= 0:
		return int(r.Partition) // kgo fails the record if it does not know the partition
	case r.Key == nil:
		return rand.IntN(n)
	}
	return int(PartitionOf(r.Key, int32(n)))
}
