package aggregate

import (
	"encoding/binary"
	"errors"
	"math"
	"unsafe"

	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/mutant"
	"github.com/leatlog/leat/topology/internal/graph"
	"github.com/leatlog/leat/topology/internal/run"
)

// This file aggregates records before their repartition.
//
// To count page views by page, a task would encode each view and write it to the repartition topic. Another task would fetch and
// decode it, only to add one. The task of the most popular page would get all views of that page. Instead, each task counts its
// own views of a page until the next commit, and writes one record with that number: a partial aggregate. The aggregation behind
// the topic merges it into the total. MapReduce calls the first step a combiner.
//
//	views -> GroupBy -> combiner -> repartition topic -> Count
//	                    a: 3, b: 1                       a: 1000 + 3
//
// The results must be those of the single records. These rules see to that:
//
//   - A partial aggregate has only records that are in the same windows, and late for none of them. Its timestamp is the latest
//     of theirs, so it belongs to these windows, too.
//   - A combiner is empty after each flush. So it needs no store, and its partial aggregates are in the same transaction as the
//     offsets of their records, and in front of the watermark that covers them.
//   - Every record that needs a decision of its own passes the topic as it is. The aggregation then drops it as late, or retries
//     it, or fails, as it always does. That covers records on which the function fails, redriven ones, and all records of an isolating task.
//     So does a record of a sampled trace, which needs its headers.
//   - The compiler uses a combiner only if nothing behind the topic needs the single records, see pass.combine.
//
// The rejected alternative is a topic with nothing but partial aggregates. The combiner would then need its own late records,
// error policy and dead letters, and would have to agree with the aggregation about all of them.

// Combine returns the code for a combiner in front of an aggregation with these serdes, step and windows. That code gets the
// Sink[K, V] that writes the repartition topic, and returns the one that replaces it.
//
//go:noinline
func Combine[K, V, A any](keys run.Serde[K], values run.Serde[A], step Step[K, V, A], stepIn func(*run.Instance) Step[K, V, A], w Windows) func(*run.Instance, *graph.Node, any) any {
	return func(i *run.Instance, n *graph.Node, write any) any {
		step := step
		if stepIn != nil {
			step = stepIn(i)
		}
		single := write.(run.Sink[K, V])
		null := run.NullCheck[A]()
		var aggregates []A // by the index of the entry
		c := newCombiner(i, n, w, int(unsafe.Sizeof(*new(A))))
		c.encode = func(dst []byte, entry int) ([]byte, error) {
			if null.IsNull(aggregates[entry]) {
				return nil, nil
			}
			dst, err := values.Append(dst, aggregates[entry])
			return run.NotNil(dst), err
		}
		c.forget = func(release bool) { aggregates = emptied(aggregates, release) }
		return run.Sink[K, V](func(r *run.Record[K, V]) (err error) {
			timestamp := r.Time.UnixMilli()
			c.key, err = keys.Append(c.key[:0], r.Key)
			if err != nil || !c.accepts(timestamp) {
				return single(r)
			}
			entry, found := c.find()
			if entry == len(aggregates) {
				aggregates = append(aggregates, *new(A))
			}
			next, err := step(aggregates[entry], found && !null.IsNull(aggregates[entry]), r)
			if err != nil {
				return single(r)
			}
			aggregates[entry] = next
			return c.added(entry, timestamp)
		})
	}
}

// combiner has the partial aggregates of a task since the last flush.
type combiner struct {
	i    *run.Instance
	node *graph.Node
	// encode appends the aggregate of an entry. It returns nil for a null aggregate, which adds nothing. forget removes all
	// aggregates, see emptied.
	encode func(dst []byte, entry int) ([]byte, error)
	forget func(release bool)

	windows Windows
	lag     run.Lag
	// pane is that of the latest record. Its records are late from the partition time closes on.
	pane   run.Window
	closes int64

	// key has the bytes of the key of the current record. find adds the start of its pane.
	key []byte
	// entries are in the order of their first records. index finds them by key and pane, and keys has the bytes of these.
	entries []partialEntry
	index   map[string]int
	keys    []byte
	// entrySize is the memory of an entry, and valueSize the average size of an encoded aggregate at the last flush.
	entrySize, valueSize, limit int

	out   plan.Record
	value []byte
}

// partialEntry describes a partial aggregate.
type partialEntry struct {
	key     []byte
	records int64
	// timestamp is the latest of its records, and time the latest of their stamps. They differ if a record has a wrong clock.
	timestamp, time int64
}

func newCombiner(i *run.Instance, n *graph.Node, w Windows, aggregateSize int) *combiner {
	const indexEntry = 48 // bytes
	c := &combiner{
		i: i, node: n, windows: w, lag: i.LagOf(n), index: map[string]int{}, limit: i.CacheShare(),
		entrySize: int(unsafe.Sizeof(partialEntry{})) + indexEntry + aggregateSize,
		out:       plan.Record{Headers: []plan.Header{{Key: plan.HeaderTime}}},
	}
	if w.Size == 0 {
		c.pane = run.Window{End: math.MaxInt64}
		c.closes = math.MaxInt64
	}
	i.AfterFlush(c.flush)
	return c
}

// accepts reports whether the current record is in time for all of its windows.
func (c *combiner) accepts(timestamp int64) bool {
	if timestamp < c.pane.Start || timestamp >= c.pane.End {
		c.pane, c.closes = c.windows.pane(timestamp)
	}
	return (!c.lag.Reached(c.closes) && !c.i.Stamp.Redriven && c.i.Trace == nil) || mutant.Is(mutant.CombinerTakesLateRecord)
}

// pane returns the span of time around a timestamp in which no window begins or ends. closes is the time at which the first of
// the windows that contain it closes.
func (w Windows) pane(timestamp int64) (pane run.Window, closes int64) {
	if w.Calendar != nil {
		pane = w.Calendar.Window(timestamp)
		return pane, pane.End + w.Grace
	}
	first := FirstWindow(timestamp, w.Size, w.Advance)
	last := timestamp - timestamp%w.Advance
	pane = run.Window{Start: last, End: min(last+w.Advance, first+w.Size)}
	if first > 0 {
		pane.Start = max(last, first-w.Advance+w.Size) // the end of the window before the first one
	}
	return pane, first + w.Size + w.Grace
}

// find returns the index of the entry for the current record, and reports whether that has records.
func (c *combiner) find() (entry int, found bool) {
	length := len(c.key)
	c.key = binary.BigEndian.AppendUint64(c.key, uint64(c.pane.Start))
	if entry, known := c.index[string(c.key)]; known {
		return entry, c.entries[entry].records > 0
	}
	if len(c.entries) == 0 {
		c.i.Ctx.Changed() // the record may come from a timer, which the task would not commit otherwise
	}
	c.keys = append(c.keys, c.key...)
	kept := c.keys[len(c.keys)-len(c.key):]
	c.index[unsafe.String(&kept[0], len(kept))] = len(c.entries) // the bytes stay as they are until the index is cleared
	c.entries = append(c.entries, partialEntry{key: kept[:length]})
	return len(c.entries) - 1, false
}

// added records that an entry has one more record.
func (c *combiner) added(entry int, timestamp int64) error {
	e := &c.entries[entry]
	e.records++
	e.timestamp = max(e.timestamp, timestamp)
	e.time = max(e.time, c.i.Stamp.Time)
	if len(c.keys)+len(c.entries)*(c.entrySize+c.valueSize) > c.limit {
		return c.flush()
	}
	return nil
}

// flush writes all partial aggregates to the repartition topic.
func (c *combiner) flush() error {
	if len(c.entries) == 0 {
		return nil
	}
	encoded := 0
	for n := range c.entries {
		if err := c.write(n); err != nil {
			return err
		}
		encoded += len(c.value)
	}
	c.valueSize = encoded / len(c.entries)
	release := len(c.entries) < cap(c.entries)/8 // after a backlog; clearing a large map also takes time
	clear(c.index)
	if release {
		c.index = map[string]int{}
	}
	c.entries = emptied(c.entries, release)
	c.keys = emptied(c.keys, release)
	c.forget(release)
	return nil
}

// write writes one partial aggregate. If that is not possible, the task processes its records again, and sends them singly.
func (c *combiner) write(entry int) (err error) {
	e := &c.entries[entry]
	if e.records == 0 {
		return nil
	}
	c.value, err = c.encode(c.value[:0], entry)
	if err == nil && c.value != nil {
		c.out.Key = e.key
		c.out.Value = c.value
		c.out.Timestamp = e.timestamp
		c.out.Headers[0].Value = plan.AppendPartial(c.out.Headers[0].Value[:0], e.records, e.time, e.timestamp)
		if err = c.i.Ctx.Emit(c.i.SinkOf(c.node), &c.out); !errors.Is(err, plan.ErrRejected) {
			return err
		}
	}
	if err != nil {
		return run.Broken(c.i, c.node.Name, &run.RowError{Key: run.KeyText(e.key), Err: run.Wrap("a partial aggregate cannot be written", err)})
	}
	return nil
}

// emptied returns a slice without elements. It keeps the memory for the next ones, unless release is set.
func emptied[T any](s []T, release bool) []T {
	if release {
		return nil
	}
	clear(s)
	return s[:0]
}

// merging returns a step that also merges partial aggregates. It decodes them for each window, because later steps may change
// an aggregate in place.
//
//go:noinline
func merging[K, V, A any](i *run.Instance, values run.Serde[A], step Step[K, V, A], merge Merger[K, V, A]) Step[K, V, A] {
	return func(a A, found bool, r *run.Record[K, V]) (A, error) {
		if i.Partial.Records == 0 {
			return step(a, found, r)
		}
		b, err := values.Decode(i.Partial.Encoded)
		switch {
		case err != nil:
			return a, run.Wrap("partial aggregate", err)
		case !found:
			return b, nil
		}
		return merge(a, b, r)
	}
}
