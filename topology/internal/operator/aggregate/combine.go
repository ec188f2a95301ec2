package aggregate

import (
	"encoding/binary"
	"errors"
	"math"
	"unsafe"

	"github.com/leatlog/leat/internal/kafka/record"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/topology/internal/graph"
	"github.com/leatlog/leat/topology/internal/run"
)

// This file aggregates records before they are repartitioned.
//
// To count views by page, a task would normally encode each view and write it to the repartition topic. Another task
// would fetch and decode it, only to add one, and a single task would receive every view of the most popular page.
// Instead, each task counts views locally until the next commit, and then writes one record per page: a partial
// aggregate. The downstream aggregation merges it into the total. MapReduce calls the first step a combiner.
//
//	views -> GroupBy -> combiner -> repartition topic -> Count
//	                    a: 3, b: 1                       a: 1000 + 3
//
// Combining must not change the results. These rules ensure that it doesn't:
//
//   - All records in a partial aggregate belong to the same windows, and none of them is late. The aggregate takes
//     their latest timestamp, so it belongs to the same windows.
//   - A combiner is empty after each flush, so it needs no store. Its partial aggregates commit in the same
//     transaction as the input offsets, and precede the watermark that covers them.
//   - A record that needs individual handling bypasses the combiner, and the aggregation drops it, retries it or
//     fails as usual. This applies to late records, records on which the function fails, redriven records, and all
//     records in an isolating task. Traced records also bypass the combiner, to keep their headers.
//   - The compiler adds a combiner only if nothing downstream needs the individual records. See pass.combine.
//
// We could have allowed only partial aggregates in the topic. But then the combiner would need its own handling of
// late records, errors and dead letters, all of which would have to match the aggregation's.

// Combine returns a constructor for an aggregation's combiner. The constructor takes the sink that writes the
// repartition topic, and wraps it in a sink that combines records.
//
//go:noinline
func Combine[K, V, A any](spec *Aggregation[K, V, A]) func(*run.Instance, *graph.Node, run.AnySink) any {
	return func(i *run.Instance, n *graph.Node, write run.AnySink) any {
		step := spec.stepAt(i, n)
		single := run.TypedSink[K, V](write)
		null := run.NullCheck[A]()
		var aggregates []A // parallel to the combiner's entries
		c := newCombiner(i, n, spec.Windows, int(unsafe.Sizeof(*new(A))))
		c.encode = func(dst []byte, entry int) ([]byte, error) {
			if run.IsNull(null, aggregates[entry]) {
				return nil, nil
			}
			dst, err := spec.Aggregate.Append(dst, aggregates[entry])
			return run.NotNil(dst), err
		}
		c.forget = func(release bool) { aggregates = emptied(aggregates, release) }
		return run.Sink[K, V](func(r *run.Record[K, V]) (err error) {
			timestamp := r.Time.UnixMilli()
			c.key, err = spec.Key.Append(c.key[:0], r.Key)
			if err != nil || !c.accepts(timestamp) {
				return single(r)
			}
			entry, found := c.find()
			if entry == len(aggregates) {
				aggregates = append(aggregates, *new(A))
			}
			next, err := step(aggregates[entry], found && !run.IsNull(null, aggregates[entry]), r)
			if err != nil {
				return single(r)
			}
			aggregates[entry] = next
			return c.added(entry, timestamp)
		})
	}
}

// combiner holds the partial aggregates that a task has accumulated since the last flush.
type combiner struct {
	i    *run.Instance
	node *graph.Node
	// encode appends an entry's aggregate to dst, or returns nil if the aggregate is null. forget discards all
	// aggregates, and also frees their memory if release is set.
	encode func(dst []byte, entry int) ([]byte, error)
	forget func(release bool)

	windows Windows
	lag     run.Lag
	// pane is the time span around the most recent record in which all records belong to the same windows. Those records
	// are late once partition time reaches closes.
	pane   run.Window
	closes int64

	// key is the current record's encoded key. find appends the pane's start time to it.
	key []byte
	// entries is in creation order. index maps a key and pane to a position in entries, and keys is the backing storage
	// for the map's keys.
	entries []partialEntry
	index   map[string]int
	keys    []byte
	// The combiner flushes early when its estimated memory exceeds limit. The estimate uses entrySize, an entry's size in
	// memory, and valueSize, the average size of an encoded aggregate at the last flush.
	entrySize, valueSize, limit int

	out   plan.Record
	value []byte
}

// partialEntry describes a partial aggregate.
type partialEntry struct {
	key     []byte
	records int64
	// timestamp is the greatest record timestamp, and time is the greatest Stamp.Time. They differ if a producer's clock
	// is wrong.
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
	isRedriven := c.i.Stamp.Redriven || c.i.Stamp.Letter != nil
	return !c.lag.Reached(c.closes) && !isRedriven && c.i.Trace == nil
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

// find returns the index of the current record's entry, creating it if needed. found reports whether the entry
// already contains records.
func (c *combiner) find() (entry int, found bool) {
	length := len(c.key)
	c.key = binary.BigEndian.AppendUint64(c.key, uint64(c.pane.Start))
	if entry, known := c.index[string(c.key)]; known {
		return entry, c.entries[entry].records > 0
	}
	if len(c.entries) == 0 {
		c.i.Ctx.Changed() // request a commit, which a record from a timer wouldn't trigger by itself
	}
	c.keys = append(c.keys, c.key...)
	kept := c.keys[len(c.keys)-len(c.key):]
	c.index[unsafe.String(&kept[0], len(kept))] = len(c.entries) // safe: these bytes don't change until the index is cleared
	c.entries = append(c.entries, partialEntry{key: kept[:length]})
	return len(c.entries) - 1, false
}

// added counts a new record in an entry, and flushes the combiner if it exceeds its memory limit.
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
	release := len(c.entries) < cap(c.entries)/8 // shrink after a backlog, since even clearing a large map is slow
	clear(c.index)
	if release {
		c.index = map[string]int{}
	}
	c.entries = emptied(c.entries, release)
	c.keys = emptied(c.keys, release)
	c.forget(release)
	return nil
}

// write emits one partial aggregate. If the aggregate can't be written, the task reprocesses its records and sends
// them individually.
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
		if err = c.i.Ctx.Emit(c.i.SinkOf(c.node), &c.out); !errors.Is(err, record.ErrRejected) {
			return err
		}
	}
	if err != nil {
		return run.Broken(c.i, c.node.Name, &run.RowError{Key: run.KeyText(e.key), Err: run.Wrap("a partial aggregate cannot be written", err)})
	}
	return nil
}

// emptied clears s and truncates it for reuse. If release is set, it returns nil to free the memory.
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
func merging[K, V, A any](i *run.Instance, values run.Serde[A], step Step[K, V, A], merge Merger[A]) Step[K, V, A] {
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
		return merge(a, b)
	}
}
