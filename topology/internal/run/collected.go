package run

import (
	"bytes"
	"crypto/sha256"
	"errors"

	"github.com/leatlog/leat/internal/kafka/record"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/topology/internal/graph"
)

// No store has a stream's past results. To correct a keyed output, a rebuild therefore runs a [collector] in place of the
// sink, and stores the last record for each row. After the cutover, a [collectedSink] moves those records to the output.

// collectedKey returns the key under which a record's row is collected. It returns nil if the record has no row, in which case
// the output rejects it.
func (s keyedSink) collectedKey(r AnyRecord) ([]byte, error) {
	if s.topic.RowKey == nil && !s.records.hasKey(r) {
		return nil, nil
	}
	row, err := s.rowKey(r)
	switch {
	case errors.Is(err, plan.ErrTemporary):
		return nil, err
	case err != nil:
		return nil, nil
	}
	sum := sha256.Sum256([]byte(row)) // a short key always fits into a task's checkpoint
	return sum[:16], nil
}

// collector implements a [plan.Collector].
type collector struct {
	keyedSink
	store plan.Store
	// key and time belong to the record that is being written. row is a buffer.
	key, row []byte
	time     int64
}

// Collect returns the code that a rebuild runs instead of writing the topic.
func (t *Topic) Collect(spec plan.Collector) Compile {
	return func(i *Instance, n *graph.Node) any {
		in := NewInlet(i, n, t.boundTo(i, n))
		c := &collector{store: i.Ctx.Store(spec.Store)}
		c.keyedSink = keyedSink{in, t, encodeRecords(in, in.value.append, c.put)}
		return AnySink{in.records, c.collect}
	}
}

func (c *collector) collect(r AnyRecord) (err error) {
	if c.topic.NoDeletes && !c.records.hasValue(r) {
		return nil // the target would reject it, and keep the row
	}
	c.key, err = c.collectedKey(r)
	if c.key == nil {
		return err
	}
	if c.I.Resender.IsTrying() {
		return c.collectTombstone(r)
	}
	c.time = c.I.Stamp.Time
	return c.write(r)
}

// collectTombstone deletes a rejected record's row, unless any other record gives a result for that row.
func (c *collector) collectTombstone(r AnyRecord) error {
	const beforeAllResults = plan.NoTime - 1
	c.time = beforeAllResults
	return c.delete(c.I.Resender, r)
}

// put stores an encoded record, unless its row has a later result. A rebuild reads its partitions at different speeds, so
// Monday's record can follow Friday's through a merge or a repartition. Results that an upstream store emits during a flush
// already arrive in order, so put doesn't compare their times.
func (c *collector) put(_ AnyRecord, encoded *plan.Record) error {
	row, found, err := c.store.Get(c.row[:0], c.key)
	if err != nil {
		return err
	}
	if isInSequence := c.lags && c.I.Resender == nil; found && !isInSequence {
		stored, err := plan.ParseCollected(row)
		if err != nil || stored.Time > c.time {
			return err
		}
	}
	c.row = plan.CollectedResult{Time: c.time, Record: *encoded}.Append(row[:0])
	return c.store.Put(c.key, c.row, encoded.Timestamp)
}

// collectedSink is a sink that has yet to send a collector's results. The store holds exactly the results that the output still
// needs: a row leaves it when it is sent, or when the app writes a newer result. So a correction never replaces a newer result.
type collectedSink struct {
	keyedSink
	store  string
	stamps *stamper
}

// withCollected returns a sink's write function, extended by a collectedSink if the task needs one.
func (s keyedSink) withCollected(stamps *stamper) func(AnyRecord) error {
	for _, b := range s.I.Ctx.Deployment().Backfills {
		if b.Collected != nil && b.Collected.Sink == s.Operator && s.I.Ctx.HasBackfill(b.Store) {
			sink := &collectedSink{s, b.Store, stamps}
			s.I.collectedSinks[b.Store] = sink
			return sink.writeNewer
		}
	}
	return s.write
}

func (s *collectedSink) writeNewer(r AnyRecord) error {
	if err := s.write(r); err != nil || !s.I.Ctx.HasBackfill(s.store) {
		return err
	}
	key, err := s.collectedKey(r)
	if key == nil {
		return err
	}
	return s.I.Ctx.Store(s.store).Delete(key, s.I.Ctx.WallTime())
}

// send moves up to limit results to the output. It returns their number, and the key to continue from, or nil at the end.
func (s *collectedSink) send(from []byte, limit int) (rows int, next []byte, err error) {
	const maxBytes = 256 << 10
	store := s.I.Ctx.Store(s.store)
	var batch []Pair[[]byte, []byte]
	size := 0
	err = store.Scan(from, nil, false, func(key, row []byte) bool {
		if len(batch) >= limit || size >= maxBytes {
			next = bytes.Clone(key)
			return false
		}
		size += len(row)
		batch = append(batch, Pair[[]byte, []byte]{Key: bytes.Clone(key), Value: bytes.Clone(row)})
		return true
	})
	if err != nil {
		return 0, nil, err
	}
	for _, row := range batch {
		if err := s.emit(row.Value); err != nil {
			return 0, nil, err
		}
		if err := store.Delete(row.Key, s.I.Ctx.WallTime()); err != nil {
			return 0, nil, err
		}
	}
	return len(batch), next, nil
}

func (s *collectedSink) emit(row []byte) error {
	i := s.I
	result, err := plan.ParseCollected(row)
	if err != nil {
		return err
	}
	if s.stamps != nil {
		i.Stamp = i.Time.Unordered()
		i.steps = 0
		s.stamps.add(&result.Record)
	}
	err = i.Ctx.Emit(i.sinks[s.node], &result.Record)
	if errors.Is(err, record.ErrRejected) { // the row keeps its earlier value, which is no reason to stop the app
		i.Drop(s.Operator, plan.DropError, err)
		return nil
	}
	return err
}
