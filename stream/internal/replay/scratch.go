package replay

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/kafka/record"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/state"
	"github.com/leatlog/leat/stream/internal/engine/worker"
)

// batchBytes is the size at which a batch of records or rows goes to its store.
const batchBytes = 64 << 10

// scratch holds the topics that the replay writes. Each partition is a store, so it shares the stores' memory budget
// and overflows to disk.
type scratch struct {
	backend state.Backend
	logs    map[string][]*log // by topic
	opened  int
}

// open opens an empty store that belongs to no task.
func (s *scratch) open(ctx context.Context) (state.Engine, error) {
	s.opened++
	return s.backend.Open(ctx, "scratch", state.Spec{Name: fmt.Sprint(s.opened)})
}

// create creates a topic, unless it exists.
func (s *scratch) create(ctx context.Context, topic string, partitions int32) error {
	for int32(len(s.logs[topic])) < partitions {
		store, err := s.open(ctx)
		if err != nil {
			return err
		}
		s.logs[topic] = append(s.logs[topic], &log{store: store, next: record.NewBuilder(record.CodecNone)})
	}
	return nil
}

// log returns a partition, or nil if the replay does not keep its topic.
func (s *scratch) log(p client.Partition) *log {
	if logs := s.logs[p.Topic]; logs != nil {
		return logs[p.Partition]
	}
	return nil
}

func (s *scratch) each(f func(*log) error) error {
	var failed []error
	for _, logs := range s.logs {
		for _, l := range logs {
			failed = append(failed, f(l))
		}
	}
	return errors.Join(failed...)
}

func (s *scratch) close() error { return s.each(func(l *log) error { return l.store.Close() }) }

// log is a scratch partition. Its store holds record batches, keyed by their end offsets.
type log struct {
	store state.Engine
	next  *record.Builder
	// written is the end offset of the stored batches. Readers see only the records before committed.
	written, committed int64
	// final is the offset from which the records are provisional results.
	final int64
}

func offsetKey(offset int64) []byte { return binary.BigEndian.AppendUint64(nil, uint64(offset)) }

func (l *log) append(timestamp int64, key, value []byte, headers []plan.Header) error {
	l.next.Append(timestamp, key, value, headers)
	if l.next.Size() < batchBytes {
		return nil
	}
	return l.write()
}

func (l *log) write() error {
	if l.next.Count() == 0 {
		return nil
	}
	var b state.Batch
	batch := record.Batch(l.next.Build(nil))
	batch.SetBaseOffset(l.written)
	l.written = batch.NextOffset()
	b.Put(offsetKey(l.written), batch)
	l.next.Reset()
	return l.store.Apply(&b)
}

func (l *log) commit() error {
	err := l.write()
	l.committed = l.written
	return err
}

// abort removes the records since the last commit.
func (l *log) abort() error {
	l.next.Reset()
	if l.written == l.committed {
		return nil
	}
	var b state.Batch
	err := l.store.Scan(offsetKey(l.committed+1), nil, false, func(key, _ []byte) bool {
		b.Delete(key)
		return true
	})
	l.written = l.committed
	return errors.Join(err, l.store.Apply(&b))
}

// purge removes the batches that have only records before an offset.
func (l *log) purge(before int64) error {
	var b state.Batch
	b.DeleteBefore(offsetKey(before + 1))
	return l.store.Apply(&b)
}

// logFeed reads a log, one batch at a time. It implements [worker.Feed].
type logFeed struct {
	log   *log
	batch []byte
	chunk worker.Chunk
}

func (l *log) feed(from int64) *logFeed {
	return &logFeed{log: l, chunk: worker.Chunk{Next: from, LeaderEpoch: -1}}
}

func (f *logFeed) Next() (*worker.Chunk, error) {
	c := &f.chunk
	c.Records = c.Records[:0]
	c.CaughtUp = true
	if c.Next >= f.log.committed {
		return c, nil
	}
	f.batch = f.batch[:0]
	if err := f.log.store.Scan(offsetKey(c.Next+1), nil, false, func(_, value []byte) bool {
		f.batch = append(f.batch, value...)
		return false
	}); err != nil {
		return nil, err
	}
	records, err := appendRecords(c.Records, f.batch)
	if err != nil {
		return nil, fmt.Errorf("read the scratch records at offset %d: %w", c.Next, err)
	}
	c.Records = records[c.Next-records[0].Offset:]
	c.Next = records[len(records)-1].Offset + 1
	c.CaughtUp = c.Next == f.log.committed
	return c, nil
}

func (f *logFeed) Close() {}

// appendRecords appends the records of an uncompressed batch. Their keys and values alias the batch.
func appendRecords(records []plan.Record, encoded []byte) ([]plan.Record, error) {
	batch, _, err := record.Parse(encoded)
	if err != nil {
		return nil, err
	}
	err = batch.Iterate(func(r *plan.Record) error {
		kept := *r
		kept.Headers = append([]plan.Header(nil), r.Headers...)
		records = append(records, kept)
		return nil
	})
	return records, err
}
