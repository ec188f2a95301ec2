package stream

import (
	"context"
	"fmt"
	"iter"
	"math"
	"time"

	"github.com/leatlog/leat/internal/plan/statekey"
	"github.com/leatlog/leat/stream/internal/query"
	"github.com/leatlog/leat/topology"
)

// VersionView is a [View] of a versioned store (KIP-960, KIP-968). If you ask about a time older than the store's
// retained history, it returns a version only if that version is still current. Joins follow the same rule.
type VersionView[K, V any] struct{ storeView[K, V] }

// VersionedTable returns a view for querying a versioned table, a filtered or mapped versioned table, or a
// processor's VersionedStore. See [App.Table].
func (a *App) VersionedTable[K, V any](of topology.Queryable[K, V]) *VersionView[K, V] {
	return &VersionView[K, V]{newStoreView(a, of, "VersionedTable")}
}

// Get returns the latest version of a key. found is false if the key does not exist or was deleted.
func (v *VersionView[K, V]) Get(ctx context.Context, key K, opts ...QueryOption) (version topology.VersionedValue[V], found bool, err error) {
	return v.asOf(ctx, key, math.MaxInt64, opts)
}

// GetAsOf returns the version of a key that was valid at the given time, with millisecond precision. found is false
// if the key had no value then.
func (v *VersionView[K, V]) GetAsOf(ctx context.Context, key K, at time.Time, opts ...QueryOption) (version topology.VersionedValue[V], found bool, err error) {
	return v.asOf(ctx, key, at.UnixMilli(), opts)
}

func (v *VersionView[K, V]) asOf(ctx context.Context, key K, at int64, opts []QueryOption) (version topology.VersionedValue[V], found bool, err error) {
	k, err := v.key(ctx, key, opts)
	if err != nil || at < 0 {
		return version, false, err
	}
	row, there, err := k.head(ctx, k.before(at))
	if err != nil || !there {
		return version, false, err
	}
	version, found, err = v.version(row)
	if err != nil || !found || at == math.MaxInt64 {
		return version, found, err
	}
	next, more, err := k.head(ctx, k.behind(at))
	switch {
	case err != nil:
		return topology.VersionedValue[V]{}, false, err
	case more && at < v.rows.Horizon(next.clock):
		return topology.VersionedValue[V]{}, false, nil
	case more:
		version.To = next.time()
	}
	return version, true, nil
}

// Versions yields the versions of a key that were valid between from and to, inclusive, oldest first. Iteration stops
// after an error.
func (v *VersionView[K, V]) Versions(ctx context.Context, key K, from, to time.Time, opts ...QueryOption) iter.Seq2[topology.VersionedValue[V], error] {
	return func(yield func(topology.VersionedValue[V], error) bool) {
		k, err := v.key(ctx, key, opts)
		if err == nil {
			err = v.show(ctx, k, max(0, from.UnixMilli()), to.UnixMilli(), queryOptionsOf(opts).reverse, yield)
		}
		if err != nil {
			yield(topology.VersionedValue[V]{}, err)
		}
	}
}

// show yields the versions that were valid between first and last, inclusive.
func (v *VersionView[K, V]) show(ctx context.Context, k *versionedKey, first, last int64, reverse bool, yield func(topology.VersionedValue[V], error) bool) error {
	if first > last {
		return nil
	}
	next, more, err := k.head(ctx, k.behind(last))
	if err != nil {
		return err
	}
	newest, there, err := k.head(ctx, k.before(last))
	if err != nil || !there {
		return err
	}
	switch horizon := v.rows.Horizon(newest.clock); {
	case last >= horizon:
		first = max(first, horizon)
	case more: // last predates the retained history, and the version has been superseded
		return nil
	default:
		first = max(first, newest.from)
	}
	if first > last {
		return nil
	}
	if reverse {
		return v.backward(ctx, k.reader(k.before(last)), next, first, yield)
	}
	oldest, there, err := k.head(ctx, k.before(first))
	if err != nil {
		return err
	}
	if there {
		first = oldest.from
	}
	return v.forward(ctx, k.reader(k.since(first)), last, yield)
}

// backward yields versions from newest to oldest, ending with the version that was valid at time first. next is the
// successor of the newest version, if any.
func (v *VersionView[K, V]) backward(ctx context.Context, rows *query.Reader, next versionHead, first int64, yield func(topology.VersionedValue[V], error) bool) error {
	for {
		row, more, err := takeVersion(ctx, rows)
		if err != nil || !more {
			return err
		}
		version, found, err := v.version(row)
		if err != nil {
			return err
		}
		version.To = next.time()
		if (found && !yield(version, nil)) || row.from <= first {
			return nil
		}
		next = row
	}
}

// forward yields versions from oldest to newest, ending with the version that was valid at time last.
func (v *VersionView[K, V]) forward(ctx context.Context, rows *query.Reader, last int64, yield func(topology.VersionedValue[V], error) bool) error {
	row, more, err := takeVersion(ctx, rows)
	for more && err == nil && row.from <= last {
		version, found, failed := v.version(row)
		if failed != nil {
			return failed
		}
		row, more, err = takeVersion(ctx, rows)
		if more {
			version.To = row.time()
		}
		if err == nil && found && !yield(version, nil) {
			return nil
		}
	}
	return err
}

func (v *VersionView[K, V]) version(head versionHead) (version topology.VersionedValue[V], found bool, err error) {
	e, found, err := v.entry(head.row)
	if err != nil || !found {
		return version, false, err
	}
	return topology.VersionedValue[V]{Value: e.Value, From: e.Time}, true, nil
}

// versionedKey builds requests for one key's versions, which are all in the same partition.
type versionedKey struct {
	queries *query.Service
	request query.Request // From is the encoded key
}

func (v *VersionView[K, V]) key(ctx context.Context, key K, opts []QueryOption) (*versionedKey, error) {
	q, req, err := v.request(ctx, key, opts)
	return &versionedKey{queries: q, request: req}, err
}

// span requests the versions that begin between two times, inclusive.
func (k *versionedKey) span(from, to int64, reverse bool) query.Request {
	r := k.request
	r.From = statekey.VersionKey(nil, k.request.From, from)
	r.To = append(statekey.VersionKey(nil, k.request.From, to), 0)
	r.Reverse = reverse
	return r
}

// before requests the versions that begin at or before the given time, newest first.
func (k *versionedKey) before(at int64) query.Request { return k.span(0, at, true) }

// since requests the versions that begin at or after the given time, oldest first.
func (k *versionedKey) since(at int64) query.Request { return k.span(at, math.MaxInt64, false) }

// behind requests the versions that begin after the given time, oldest first.
func (k *versionedKey) behind(at int64) query.Request {
	r := k.since(at)
	r.From = append(r.From, 0)
	return r
}

func (k *versionedKey) reader(r query.Request) *query.Reader {
	r.Limit = query.PageRows
	return k.queries.Reader(r)
}

// head returns the first version that matches r.
func (k *versionedKey) head(ctx context.Context, r query.Request) (versionHead, bool, error) {
	r.Limit = 1
	return takeVersion(ctx, k.queries.Reader(r))
}

// versionHead holds a version's row, and the store's event-time row from the same page of results. The zero value
// means that there is no version.
type versionHead struct {
	row   query.Row
	from  int64
	clock []byte
	ok    bool
}

// time returns the time from which the version is valid, or the zero time for the zero value.
func (h versionHead) time() time.Time {
	if !h.ok {
		return time.Time{}
	}
	return time.UnixMilli(h.from).UTC()
}

// takeVersion reads the next version from rows.
func takeVersion(ctx context.Context, rows *query.Reader) (h versionHead, found bool, err error) {
	next, found, err := query.NextRow(ctx, []*query.Reader{rows}, false)
	if err != nil || !found {
		return h, false, err
	}
	_, from, ok := statekey.SplitVersionKey(nil, next.Key)
	if !ok {
		return h, false, fmt.Errorf("stream: a versioned store has an invalid key: %x", next.Key)
	}
	return versionHead{row: next, from: from, clock: rows.Clock(), ok: true}, true, nil
}
