package schemas

import (
	"sync"
	"time"
)

const (
	// maxLag is how long a new schema may take to reach all registry nodes.
	maxLag = 5 * time.Second
	// doubtPause is how long unknown IDs fail without waiting, once one ID has stayed unknown for maxLag.
	doubtPause = time.Minute
)

// missing marks the error for a schema or a reference that the registry does not have.
type missing struct{ error }

func (m missing) Unwrap() error { return m.error }

// doubts decides how long a record waits for a schema that the registry does not have. It is safe for concurrent use.
//
// A producer registers a schema with the leader of the registry, and sends its first record at once. The other nodes learn of the
// schema a little later, and until then they answer that it does not exist. So that answer is a temporary error at first.
//
// Waiting for every unknown id would let a producer of garbage stop the app. So if an id is still unknown after the wait,
// other new ids fail at once for the next minute.
type doubts struct {
	mu sync.Mutex
	// until holds each ID's deadline, or the zero time once the wait is over.
	until map[id]time.Time
	// resume is when records start waiting for unknown IDs again.
	resume time.Time
}

// waits reports whether a record should wait for a schema that the registry does not have.
func (d *doubts) waits(key id, now time.Time) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	switch until, known := d.until[key]; {
	case !known && !now.Before(d.resume):
		if d.until == nil || len(d.until) >= maxEntries {
			d.until = map[id]time.Time{}
		}
		d.until[key] = now.Add(maxLag)
		return true
	case now.Before(until):
		return true
	case !until.IsZero():
		d.until[key] = time.Time{}
		d.resume = now.Add(doubtPause)
	}
	return false
}
