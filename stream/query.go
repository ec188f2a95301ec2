package stream

import (
	"cmp"
	"context"
	"fmt"
	"iter"
	"math"
	"slices"
	"time"

	"github.com/leatlog/leat/internal/engine/bridge"
	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/engine/progress"
	"github.com/leatlog/leat/internal/engine/statekey"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/state"
	"github.com/leatlog/leat/stream/internal/query"
	"github.com/leatlog/leat/stream/report"
	"github.com/leatlog/leat/topology"
)

// Errors of queries. A query waits out temporary conditions by itself, so most callers needn't tell its errors apart.
var (
	// ErrNotRunning is returned by queries and writers after their App has stopped.
	ErrNotRunning = query.ErrNotRunning
	// ErrNoStore is returned if the topology of the App has no such store.
	ErrNoStore = query.ErrNoStore
	// ErrNotOwner is returned if another process has the key, and either the query has the option [Here] or that process
	// has no query port. The error wraps a [*report.NotOwnerError].
	ErrNotOwner = report.ErrNotOwner
	// ErrStale is returned together with the context's error if the store was still older than [MaxStaleness] allows.
	ErrStale error = query.ErrStale
)

// Entry is a key of a store with its value.
type Entry[K, V any] struct {
	Key   K
	Value V
	// Time is the event time of the value.
	Time time.Time
}

// QueryOption is an option of a query: [After], [MaxStaleness], [InPartition], [Reverse] or [Here].
type QueryOption func(*queryOptions)

type queryOptions struct {
	staleness time.Duration // 0: any
	partition int32         // -1: where the key belongs, or all
	reverse   bool
	here      bool
	after     []progress.Position
}

// After makes a query wait until the result includes the effects of all records before the positions, so that a client reads its own
// writes. The records may pass repartitions and tasks of other processes, and the result may also include later records.
//
// The query waits for records that wait for their turn in a join or another ordered operator. It does not wait for results that an
// operator keeps in its store for later: the final result of a window that is still open, what Suppress and Delay hold back, timers,
// and asynchronous calls. A foreign-key join skips the result of a row whose foreign key has changed again since. If the app reads a
// topic that it writes, results are followed through it, but not back into the topic of the position.
//
// If the app can never reach a position, the query fails at once with [ErrInvalidPosition].
func After(positions ...Position) QueryOption {
	return func(o *queryOptions) {
		for _, at := range positions {
			if at != (Position{}) {
				o.after = append(o.after, progress.Position(at))
			}
		}
	}
}

// MaxStaleness makes a query wait while the store lacks input that is older than d. That includes records
// which wait behind an open transaction. A task learns the end of its input with every fetch, which can take half a second if there
// is no new record, so a smaller d delays queries of stores that are up to date. Input that still waits in front of a repartition is measured
// only every few seconds, so it can be that much older than d. Without this option, a query accepts any committed state.
//
// If the context ends before the store has caught up, the error wraps [ErrStale].
func MaxStaleness(d time.Duration) QueryOption {
	return func(o *queryOptions) { o.staleness = max(d, time.Nanosecond) }
}

// InPartition restricts a query to one partition. By default, ranges ask all partitions, and a query for a key asks the one that
// Kafka's clients choose for the key. That is wrong for input whose producers use another partitioner.
func InPartition(p int32) QueryOption { return func(o *queryOptions) { o.partition = p } }

// Reverse returns ranges in reverse order.
func Reverse() QueryOption { return func(o *queryOptions) { o.reverse = true } }

// Here asks only this process. For keys of other processes, the query fails with [ErrNotOwner].
func Here() QueryOption { return func(o *queryOptions) { o.here = true } }

func queryOptionsOf(opts []QueryOption) queryOptions {
	o := queryOptions{partition: -1}
	for _, opt := range opts {
		opt(&o)
	}
	return o
}

// View reads all partitions of a key-value store of a running App. It asks other processes through their Config.Query.Listen.
// Results are committed state. A range is read in pages, and each page is a consistent snapshot of one partition. A View is
// safe for concurrent use.
//
// A query waits while the App starts, and while its task moves, is restored or doesn't answer, so give the context a
// deadline. A range then continues with the next key. Errors that waiting can't fix, such as a wrong token, return at once.
type View[K, V any] struct{ storeView[K, V] }

// Table returns a view of the store of a table or of a processor:
//
//	n, found, err := app.Table(counts).Get(ctx, "key", stream.MaxStaleness(5*time.Second))
//
// It is cheap, and can be called before Run. Use [App.WindowedTable] for tables whose keys are windows, and
// [App.VersionedTable] for versioned tables. If the table is of another kind, has no store, or does not belong to the topology
// that the App runs, every query of the view returns an error that says so.
func (a *App) Table[K, V any](of topology.Queryable[K, V]) *View[K, V] {
	return &View[K, V]{newStoreView(a, of, "Table")}
}

// Get returns the value of a key.
func (v *View[K, V]) Get(ctx context.Context, key K, opts ...QueryOption) (value V, found bool, err error) {
	e, found, err := v.get(ctx, key, opts)
	return e.Value, found, err
}

// Range yields the entries with from <= key < to in the order of the encoded keys. An error ends the range.
func (v *View[K, V]) Range(ctx context.Context, from, to K, opts ...QueryOption) iter.Seq2[Entry[K, V], error] {
	return v.ranging(func(yield func(Entry[K, V], error) bool) {
		low, lowErr := v.rows.AppendKey([]byte{}, from)
		high, highErr := v.rows.AppendKey([]byte{}, to)
		if err := cmp.Or(lowErr, highErr); err != nil {
			yield(Entry[K, V]{}, err)
			return
		}
		v.scan(ctx, query.Request{From: low, To: high}, queryOptionsOf(opts), yield)
	})
}

// All yields every entry in the order of the encoded keys. An error ends the range.
func (v *View[K, V]) All(ctx context.Context, opts ...QueryOption) iter.Seq2[Entry[K, V], error] {
	return v.ranging(func(yield func(Entry[K, V], error) bool) {
		v.scan(ctx, query.Request{}, queryOptionsOf(opts), yield)
	})
}

// WindowView is a [View] of a store whose keys are windows or sessions.
type WindowView[K, V any] struct {
	storeView[topology.WindowedKey[K], V]
}

// WindowedTable is [App.Table] for a windowed aggregation. Its store has all windows that are still retained, also closed ones
// and, with OnWindowClose, open ones. If it has slices of time (see [topology.Merger]), a query first reads all slices of its
// windows into memory, and then merges them.
func (a *App) WindowedTable[K, V any](of topology.Queryable[topology.WindowedKey[K], V]) *WindowView[K, V] {
	return &WindowView[K, V]{newStoreView(a, of, "WindowedTable")}
}

// Get returns the result of one window of a key.
func (v *WindowView[K, V]) Get(ctx context.Context, key topology.WindowedKey[K], opts ...QueryOption) (value V, found bool, err error) {
	e, found, err := v.get(ctx, key, opts)
	return e.Value, found, err
}

// Fetch yields the windows of a key that start between from and to, inclusive, ordered by their start. For sessions, it yields
// those that overlap this time, ordered by their end. An error ends the range.
func (v *WindowView[K, V]) Fetch(ctx context.Context, key K, from, to time.Time, opts ...QueryOption) iter.Seq2[Entry[topology.WindowedKey[K], V], error] {
	return v.ranging(func(yield func(Entry[topology.WindowedKey[K], V], error) bool) {
		window := topology.Window{Start: 0, End: v.rows.WindowSize()}
		stored, err := v.rows.AppendKey(nil, topology.WindowedKey[K]{Key: key, Window: window})
		if err != nil {
			yield(Entry[topology.WindowedKey[K], V]{}, err)
			return
		}
		req := v.span(from, to)
		req.Key = query.KeyPart(v.rows.Kind(), stored)
		req.OneKey = true
		v.scan(ctx, req, queryOptionsOf(opts), yield)
	})
}

// FetchAll is [WindowView.Fetch] for all keys. The order is by time and then by encoded key.
func (v *WindowView[K, V]) FetchAll(ctx context.Context, from, to time.Time, opts ...QueryOption) iter.Seq2[Entry[topology.WindowedKey[K], V], error] {
	return v.ranging(func(yield func(Entry[topology.WindowedKey[K], V], error) bool) {
		v.scan(ctx, v.span(from, to), queryOptionsOf(opts), yield)
	})
}

// span returns a request for the windows of a time.
func (v *WindowView[K, V]) span(from, to time.Time) query.Request {
	first, last := max(0, from.UnixMilli()), to.UnixMilli()
	req := query.Request{From: statekey.WindowKey(nil, first, nil), LatestStart: last}
	switch {
	case last < 0:
		req.To = req.From
	case v.rows.Kind() == state.Window:
		req.To = statekey.WindowKey(nil, last+1, nil)
	default: // Keys of sessions begin with the end. The query leaves out sessions that begin after LatestStart.
		req.To = statekey.WindowKey(nil, -1, nil) // behind it, the operator keeps its time
	}
	return req
}

// storeView is the common part of all views.
type storeView[K, V any] struct {
	app  *App
	rows statekey.Reader[K, V]
	sub  int
	err  error // if it is set, the other fields are not, and each query returns it
}

// newStoreView returns the common part of a view. method is the name of the method of App that the user has called.
func newStoreView[K, V any](app *App, of topology.Queryable[K, V], method string) storeView[K, V] {
	rows, err := bridge.ReaderOf[K, V](of)
	if err != nil {
		return storeView[K, V]{err: err}
	}
	sub, err := app.findStore(rows.Store(), rows.Kind(), rows.Encoded(), method)
	if err != nil {
		return storeView[K, V]{err: err}
	}
	return storeView[K, V]{app: app, rows: rows, sub: sub}
}

// findStore returns the sub-topology of a store, or an error if the method is not the one for its kind.
func (a *App) findStore(name string, kind state.Kind, encoded bool, method string) (sub int, err error) {
	right := "Table"
	switch {
	case kind == state.Versioned:
		right = "VersionedTable"
	case kind.Expires():
		right = "WindowedTable"
	}
	if right != method {
		return 0, fmt.Errorf("stream: store %q is a %v store: use App.%s", name, kind, right)
	}
	for i := range a.plan.SubTopologies {
		for _, spec := range a.plan.SubTopologies[i].Stores {
			if spec.Name == name && (spec.Kind == kind || encoded) {
				return i, nil
			}
		}
	}
	return 0, fmt.Errorf("%w: %q: query a table of the topology that the app runs", ErrNoStore, name)
}

// ranging returns a range that runs each, or yields the error of an invalid view.
func (v *storeView[K, V]) ranging(each iter.Seq2[Entry[K, V], error]) iter.Seq2[Entry[K, V], error] {
	if v.err != nil {
		return func(yield func(Entry[K, V], error) bool) { yield(Entry[K, V]{}, v.err) }
	}
	return each
}

// request returns a request for the partition of a key. From is the encoded key.
func (v *storeView[K, V]) request(ctx context.Context, key K, opts []QueryOption) (*query.Service, query.Request, error) {
	if v.err != nil {
		return nil, query.Request{}, v.err
	}
	running, err := v.app.awaitProcess(ctx)
	if err != nil {
		return nil, query.Request{}, err
	}
	q := running.queries
	o := queryOptionsOf(opts)
	stored, err := v.rows.AppendKey([]byte{}, key)
	if err != nil {
		return nil, query.Request{}, err
	}
	if o.partition < 0 {
		o.partition = client.PartitionOf(query.KeyPart(v.rows.Kind(), stored), q.Partitions(v.sub))
	}
	req := query.Request{
		Task: plan.TaskID{SubTopology: v.sub, Partition: o.partition}, Store: v.rows.Store(), From: stored,
		LatestStart: math.MaxInt64, MaxStaleness: o.staleness, Here: o.here,
	}
	req.Include(o.after)
	return q, req, nil
}

func (v *storeView[K, V]) get(ctx context.Context, key K, opts []QueryOption) (e Entry[K, V], found bool, err error) {
	q, req, err := v.request(ctx, key, opts)
	if err != nil {
		return e, false, err
	}
	req.To = append(slices.Clip(req.From), 0)
	req.Limit = 1
	if v.rows.Kind() == state.Window { // the store may have slices
		req.Key = query.KeyPart(state.Window, req.From)
		req.OneKey = true
	}
	for r, err := range q.Rows(ctx, req, []int32{req.Task.Partition}) {
		if err != nil {
			return e, false, err
		}
		return v.entry(r)
	}
	return e, false, nil
}

func (v *storeView[K, V]) entry(r query.Row) (e Entry[K, V], found bool, err error) {
	var timestamp int64
	e.Key, e.Value, timestamp, found, err = v.rows.Decode(r.Key, r.Value)
	e.Time = time.UnixMilli(timestamp).UTC()
	return e, found, err
}

// scan yields the rows of one or all partitions in order.
func (v *storeView[K, V]) scan(ctx context.Context, req query.Request, o queryOptions, yield func(Entry[K, V], error) bool) {
	fail := func(err error) { yield(Entry[K, V]{}, err) }
	running, err := v.app.awaitProcess(ctx)
	if err != nil {
		fail(err)
		return
	}
	q := running.queries
	req.Include(o.after)
	req.Store = v.rows.Store()
	req.Reverse = o.reverse
	req.MaxStaleness = o.staleness
	req.Here = o.here
	req.Limit = query.PageRows
	var partitions []int32
	switch {
	case o.partition >= 0:
		partitions = []int32{o.partition}
	case req.OneKey:
		partitions = []int32{client.PartitionOf(req.Key, q.Partitions(v.sub))}
	default:
		for p := range q.Partitions(v.sub) {
			partitions = append(partitions, p)
		}
	}
	req.Task.SubTopology = v.sub
	for r, err := range q.Rows(ctx, req, partitions) {
		var e Entry[K, V]
		found := false
		if err == nil {
			e, found, err = v.entry(r)
		}
		if err != nil {
			fail(err)
			return
		}
		if found && !yield(e, nil) {
			return
		}
	}
}
