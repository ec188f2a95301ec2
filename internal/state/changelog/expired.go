package changelog

import (
	"maps"
	"math"
	"slices"

	"github.com/leatlog/leat/internal/engine/statekey"
	"github.com/leatlog/leat/state"
)

// expired finds the beginning of a changelog that has only rows that have expired in event time.
// The cluster cannot delete them, because its clock does not follow old events.
//
// For a few offsets, it stores the latest time of the rows before them. When that time has expired,
// everything before the offset can be deleted. Rows that were written again are also in the
// remaining part.
type expired struct {
	step     int64 // event time of each entry of spans
	latest   int64 // latest time of all written rows, or -1
	floor    int64 // rows before this time have expired
	position int64 // offset of the last commit
	spans    []span
	dead     int64 // all rows before this offset have expired, except metadata rows

	// Rows before time zero never expire, because operators keep metadata rows there. metadata has a lower
	// bound for the offset of the last record of each.
	metadata map[string]int64

	// These describe uncommitted writes.
	written   map[string]struct{}
	nextFloor int64
}

// span says that no row before the offset end has a later time than latest.
type span struct{ end, latest, limit int64 }

// spansKept is the approximate number of spans in a retention period.
const spansKept = 16

func newExpired(retention int64) *expired {
	return &expired{step: max(1, retention/spansKept), latest: -1, metadata: make(map[string]int64), written: make(map[string]struct{})}
}

// firstMetadataKey is the lowest key of a metadata row. These rows follow all others.
var firstMetadataKey = statekey.WindowKey(nil, math.MinInt64, nil)

// begin initializes the state for a store at an offset.
func (e *expired) begin(rows state.Reader, offset int64) error {
	e.position = offset
	err := rows.Scan(firstMetadataKey, nil, false, func(key, _ []byte) bool {
		e.metadata[string(key)] = 0
		return true
	})
	if err != nil {
		return err
	}
	err = rows.Scan(nil, firstMetadataKey, true, func(key, _ []byte) bool {
		e.latest, _, _ = statekey.SplitWindowKey(key)
		return false
	})
	if offset > 0 {
		e.spans = append(e.spans, span{end: offset, latest: e.latest, limit: e.latest})
	}
	return err
}

// wrote is called for each record of the changelog.
func (e *expired) wrote(key []byte) {
	switch time, _, _ := statekey.SplitWindowKey(key); {
	case time >= 0:
		e.latest = max(e.latest, time)
	default:
		e.written[string(key)] = struct{}{}
	}
}

// committed is called when everything written so far is before offset.
func (e *expired) committed(offset int64) {
	for key := range e.written {
		e.metadata[key] = e.position
	}
	clear(e.written)
	e.floor = max(e.floor, e.nextFloor)
	if offset <= e.position {
		return
	}
	e.position = offset
	if n := len(e.spans); n > 0 && e.latest < e.spans[n-1].limit {
		e.spans[n-1].end = offset
		e.spans[n-1].latest = e.latest
		return
	}
	e.spans = append(e.spans, span{end: offset, latest: e.latest, limit: e.latest + e.step})
}

// aborted drops uncommitted writes.
func (e *expired) aborted() {
	clear(e.written)
	e.nextFloor = e.floor
}

// before returns the offset before which everything has expired.
func (e *expired) before() int64 {
	for len(e.spans) > 0 && e.spans[0].latest < e.floor {
		e.dead = e.spans[0].end
		e.spans = e.spans[1:]
	}
	dead := e.dead
	for _, at := range e.metadata {
		dead = min(dead, at)
	}
	return dead
}

// renewMetadata writes the metadata rows again that keep expired records from being deleted. A row that never changes, such as the length of
// the buckets of a join, would otherwise keep the whole changelog for ever.
func (l *logged) renewMetadata() error {
	e := l.expired
	for _, key := range slices.Sorted(maps.Keys(e.metadata)) {
		if _, isWritten := e.written[key]; isWritten || e.metadata[key] >= e.dead {
			continue
		}
		value, found, err := l.Get([]byte{}, []byte(key)) // an empty value must not become nil, which deletes
		if found && err == nil {
			err = l.log([]byte(key), value, 0) // a later timestamp would say that rows have expired, see restorer.expiry
		} else if err == nil {
			delete(e.metadata, key)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// begin sets the changelog offset of the store. Call it once after the restore.
func (l *logged) begin(offset int64) error {
	if l.expired == nil {
		return nil
	}
	return l.expired.begin(l, offset)
}

// committedAt is called when the changelog records up to the last Commit are before offset.
func (l *logged) committedAt(offset int64) {
	if l.expired != nil {
		l.expired.committed(offset)
	}
}

// ExpiredBefore returns the changelog offset before which all rows have expired, so that the
// records can be deleted. It returns 0 for stores whose rows do not expire.
func (l *logged) ExpiredBefore() int64 {
	if l.expired == nil {
		return 0
	}
	return l.expired.before()
}
