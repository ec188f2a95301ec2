package stream

import (
	"cmp"
	"context"
	"fmt"
	"iter"
	"math"
	"slices"
	"time"

	"github.com/leatlog/leat/internal/plan/bridge"
	"github.com/leatlog/leat/internal/plan/statekey"
	"github.com/leatlog/leat/state"
	"github.com/leatlog/leat/stream/internal/engine/progress"
	"github.com/leatlog/leat/stream/internal/query"
	"github.com/leatlog/leat/stream/report"
	"github.com/leatlog/leat/topology"
)

// Query errors. Queries wait out temporary conditions on their own, so most callers don't need to distinguish these
// errors.
var (
	// ErrNotRunning is returned by queries and writers after their App has stopped.
	ErrNotRunning = query.ErrNotRunning
	// ErrNoStore is returned if the App's topology has no such store.
	ErrNoStore = query.ErrNoStore
	// ErrNotOwner is returned if another process owns the key and can't be asked, because the query uses [Here] or the
	// owner has no query port. The error wraps a [*report.NotOwnerError].
	ErrNotOwner = report.ErrNotOwner
	// ErrSuperseded is returned during a rolling deploy if a newer version has taken over, and this program can't read that
	// version's store. That includes a filtered or mapped table whose store was rebuilt or rescaled, and [InPartition] after
	// a rescale. Respond with status 503, so that the client tries another process. Package program avoids this error by
	// forwarding requests to the newer version.
	ErrSuperseded = query.ErrSuperseded
	// ErrStale is returned, along with the context's error, if the store didn't catch up to [MaxStaleness] in time.
	ErrStale error = query.ErrStale
)

// Entry is a key-value pair read from a store.
type Entry[K, V any] struct {
	Key   K
	Value V
	// Time is the event time of the value.
	Time time.Time
}

// QueryOption configures a query. See [After], [MaxStaleness], [InPartition], [Reverse] and [Here].
type QueryOption func(*queryOptions)

type queryOptions struct {
	staleness time.Duration // 0 means no limit
	partition int32         // -1 means the key's partition, or all partitions for a range
	reverse   bool
	here      bool
	after     []progress.Position
}

// After makes a query wait until the store reflects every record before the given positions, so that a client can
// read its own writes. This works across repartitions and processes, and covers records that a join or other ordered
// operator has buffered for sorting. The result may reflect later records too.
//
// The query doesn't wait for results that an operator defers: the final results of open windows, records held by
// Suppress or Delay, timers, and asynchronous calls. A foreign-key join skips a row's result if the row's foreign key
// has since changed again. If the app reads one of its own output topics, the wait follows results through that
// topic, but not around a loop back into the position's topic.
//
// If the app can never reach a position, the query fails immediately with [ErrInvalidPosition].
func After(positions ...Position) QueryOption {
	return func(o *queryOptions) {
		for _, at := range positions {
			if at != (Position{}) {
				o.after = append(o.after, progress.Position(at))
			}
		}
	}
}

// MaxStaleness makes a query wait until the store reflects all input older than d, including records blocked by an
// open transaction. If the context is done first, the error wraps [ErrStale]. Without this option, a query accepts
// any committed state.
//
// On a quiet input, a task can take half a second to confirm that it is caught up, so a smaller d delays queries even
// if the store is current. Lag upstream of a repartition is only measured every few seconds, so staleness there can
// exceed d by that much.
func MaxStaleness(d time.Duration) QueryOption {
	return func(o *queryOptions) { o.staleness = max(d, time.Nanosecond) }
}

// InPartition restricts a query to one partition. By default, a range query reads all partitions, and a key lookup
// reads the partition chosen by Kafka's default partitioner. Use InPartition if the input's producers partition keys
// differently.
func InPartition(p int32) QueryOption { return func(o *queryOptions) { o.partition = p } }

// Reverse makes a range query yield its entries in reverse order.
func Reverse() QueryOption { return func(o *queryOptions) { o.reverse = true } }

// Here restricts a query to this process. If another process owns the key, the query fails with [ErrNotOwner].
func Here() QueryOption { return func(o *queryOptions) { o.here = true } }

func queryOptionsOf(opts []QueryOption) queryOptions {
	o := queryOptions{partition: -1}
	for _, opt := range opts {
		opt(&o)
	}
	return o
}

// View queries the committed state of a key-value store in a running App. It covers all partitions, and forwards
// queries to other processes' query ports as needed. Ranges are read in pages, and each page is a consistent snapshot
// of one partition. A View is safe for concurrent use.
//
// A query waits while the App is starting, or while the task is moving, restoring or unresponsive, so give the
// context a deadline. An interrupted range resumes at the next key. Errors that waiting can't fix, such as a wrong
// token, are returned immediately.
type View[K, V any] struct{ storeView[K, V] }

// Table returns a view for querying a table or a processor's store:
//
//	n, found, err := app.Table(counts).Get(ctx, "key", stream.MaxStaleness(5*time.Second))
//
// It is cheap, and you can call it before Run. Use [App.WindowedTable] for windowed tables and [App.VersionedTable]
// for versioned ones. If the table is of the wrong kind, has no store or isn't part of the App's topology, every
// query returns an error that explains why.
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
	return v.ranging(ctx, opts, func() (query.Request, error) {
		low, lowErr := v.rows.AppendKey([]byte{}, from)
		high, highErr := v.rows.AppendKey([]byte{}, to)
		return query.Request{From: low, To: high}, cmp.Or(lowErr, highErr)
	})
}

// All yields every entry in the order of the encoded keys. An error ends the range.
func (v *View[K, V]) All(ctx context.Context, opts ...QueryOption) iter.Seq2[Entry[K, V], error] {
	return v.ranging(ctx, opts, func() (query.Request, error) { return query.Request{}, nil })
}

// WindowView is a [View] of a store whose keys are windows or sessions.
type WindowView[K, V any] struct {
	storeView[topology.WindowedKey[K], V]
}

// WindowedTable returns a view for querying a windowed aggregation; see [App.Table]. The view covers all retained
// windows, open or closed, even if the aggregation uses OnWindowClose. If the store holds time slices (see
// [topology.Merger]), a query loads all the slices that it needs into memory and merges them.
func (a *App) WindowedTable[K, V any](of topology.Queryable[topology.WindowedKey[K], V]) *WindowView[K, V] {
	return &WindowView[K, V]{newStoreView(a, of, "WindowedTable")}
}

// Get returns the aggregate for one key and window.
func (v *WindowView[K, V]) Get(ctx context.Context, key topology.WindowedKey[K], opts ...QueryOption) (value V, found bool, err error) {
	e, found, err := v.get(ctx, key, opts)
	return e.Value, found, err
}

// Fetch yields a key's windows that start between from and to, inclusive, ordered by start time. For sessions, it
// yields those that overlap the interval, ordered by end time. Iteration stops after an error.
func (v *WindowView[K, V]) Fetch(ctx context.Context, key K, from, to time.Time, opts ...QueryOption) iter.Seq2[Entry[topology.WindowedKey[K], V], error] {
	return v.ranging(ctx, opts, func() (query.Request, error) { return v.spanOf(key, from, to) })
}

// FetchAll is like [WindowView.Fetch], but yields the windows of all keys, ordered by time and then by encoded key.
func (v *WindowView[K, V]) FetchAll(ctx context.Context, from, to time.Time, opts ...QueryOption) iter.Seq2[Entry[topology.WindowedKey[K], V], error] {
	return v.ranging(ctx, opts, func() (query.Request, error) { return v.span(from, to), nil })
}

// spanOf returns a request for one key's windows between from and to.
func (v *WindowView[K, V]) spanOf(key K, from, to time.Time) (query.Request, error) {
	window := topology.Window{Start: 0, End: v.rows.WindowSize()}
	stored, err := v.rows.AppendKey(nil, topology.WindowedKey[K]{Key: key, Window: window})
	if err != nil {
		return query.Request{}, err
	}
	req := v.span(from, to)
	req.Key = query.KeyPart(v.rows.Kind(), stored)
	req.OneKey = true
	return req, nil
}

// span returns a request for the windows between from and to.
func (v *WindowView[K, V]) span(from, to time.Time) query.Request {
	first, last := max(0, from.UnixMilli()), to.UnixMilli()
	req := query.Request{From: statekey.WindowKey(nil, first, nil), LatestStart: last}
	switch {
	case last < 0:
		req.To = req.From
	case v.rows.Kind() == state.Window:
		req.To = statekey.WindowKey(nil, last+1, nil)
	default: // Sessions are sorted by end time, so scan them all and filter by LatestStart.
		req.To = statekey.WindowKey(nil, -1, nil) // stop before the row that holds the operator's event time
	}
	return req
}

// storeView is the common part of all views.
type storeView[K, V any] struct {
	app  *App
	rows statekey.Reader[K, V]
	sub  int
	err  error // if set, the view is invalid and every query returns this error
}

// newStoreView returns the part that all views share. method names the App method that the user called.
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

// findStore returns the index of the sub-topology that owns a store. It fails if method is the wrong accessor for
// this kind of store.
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

// selection describes the rows of a range. It is only called if the view is valid.
type selection func() (query.Request, error)

// ranging returns an iterator over some rows. An error ends the range.
func (v *storeView[K, V]) ranging(ctx context.Context, opts []QueryOption, rows selection) iter.Seq2[Entry[K, V], error] {
	return func(yield func(Entry[K, V], error) bool) {
		if err := v.scan(ctx, opts, rows, yield); err != nil {
			yield(Entry[K, V]{}, err)
		}
	}
}

// request returns a request addressed to the key's partition, with From set to the encoded key.
func (v *storeView[K, V]) request(ctx context.Context, key K, opts []QueryOption) (*query.Service, query.Request, error) {
	q, req, err := v.prepare(ctx, opts, func() (query.Request, error) {
		stored, err := v.rows.AppendKey([]byte{}, key)
		return query.Request{From: stored, LatestStart: math.MaxInt64, OneKey: true, Key: query.KeyPart(v.rows.Kind(), stored)}, err
	})
	if err != nil {
		return nil, req, err
	}
	req.OneKey = v.rows.Kind() == state.Window // the window may have to be merged from time slices, so select them by key
	return q, req, nil
}

func (v *storeView[K, V]) get(ctx context.Context, key K, opts []QueryOption) (e Entry[K, V], found bool, err error) {
	q, req, err := v.request(ctx, key, opts)
	if err != nil {
		return e, false, err
	}
	req.To = append(slices.Clip(req.From), 0)
	req.Limit = 1
	for r, err := range q.Rows(ctx, req) {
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
func (v *storeView[K, V]) scan(ctx context.Context, opts []QueryOption, rows selection, yield func(Entry[K, V], error) bool) error {
	q, req, err := v.prepare(ctx, opts, rows)
	if err != nil {
		return err
	}
	for r, err := range q.Rows(ctx, req) {
		if err != nil {
			return err
		}
		e, found, err := v.entry(r)
		if err != nil || (found && !yield(e, nil)) {
			return err
		}
	}
	return nil
}

// prepare waits until the App has connected, and returns the request for a range.
func (v *storeView[K, V]) prepare(ctx context.Context, opts []QueryOption, rows selection) (q *query.Service, req query.Request, err error) {
	if v.err != nil {
		return nil, req, v.err
	}
	req, err = rows()
	if err != nil {
		return nil, req, err
	}
	running, err := v.app.awaitProcess(ctx)
	if err != nil {
		return nil, req, err
	}
	o := queryOptionsOf(opts)
	req.Include(o.after)
	req.Store = v.rows.Store()
	req.IsDerived = v.rows.Derived()
	req.Task.SubTopology = v.sub
	req.Reverse = o.reverse
	req.MaxStaleness = o.staleness
	req.Here = o.here
	req.Limit = query.PageRows
	switch {
	case o.partition >= 0:
		req.Task.Partition = o.partition
	case req.OneKey:
		req.Route = query.ByKey
	default:
		req.Route = query.ToAll
	}
	return running.queries, req, nil
}
