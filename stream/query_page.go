package stream

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/leatlog/leat/internal/app/plan"
	"github.com/leatlog/leat/internal/app/statekey"
	"github.com/leatlog/leat/internal/app/status"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/state"
)

const (
	// pageRows and pageBytes limit the size of a page.
	pageRows  = 256
	pageBytes = 1 << 20
	// seekAfter is the number of rows of other keys that readPage skips before it seeks the next window of the key. A
	// new iterator costs as much as some rows.
	seekAfter = 64
)

// pageRequest asks a task for rows of a store.
type pageRequest struct {
	App   string
	Task  plan.TaskID
	Store string
	// From and To limit the keys: From <= key < To. If they are nil, there is no limit.
	From, To []byte
	Reverse  bool
	// OneKey restricts windows and sessions to those of Key.
	OneKey bool
	Key    []byte
	// LatestStart leaves out sessions that begin later. It is in milliseconds since the epoch.
	LatestStart int64
	Limit       int
	// MaxStaleness is 0 if any age is accepted.
	MaxStaleness time.Duration
	// here is true if other processes must not be asked.
	here bool
}

// row is an encoded row of a store.
type row struct {
	Key   []byte `json:"key"`
	Value []byte `json:"value"`
	// partition is set by nextRow.
	partition int32
}

// page is a part of the requested rows, in order.
type page struct {
	Rows []row `json:"rows"`
	// More is true if there can be more rows. Then Next is the From of the next request, or its To in reverse order.
	More bool   `json:"more"`
	Next []byte `json:"next,omitempty"`
	// Note is the row of statekey.VersionNote. It has the time of a versioned store, which determines the versions that
	// are too old.
	Note []byte `json:"note,omitempty"`
}

// queries answers the queries of a running App.
type queries struct {
	app    *App
	counts []int32 // number of tasks of each sub-topology
	client *status.Client
	// lookedUp is the time of the last lookUpOwner in seconds since the epoch.
	lookedUp atomic.Int64

	mu       sync.RWMutex
	tasks    map[plan.TaskID]*queryable // running tasks
	restores map[plan.TaskID]map[string]RestoreHealth
	// failures has the tasks that will try again.
	failures map[plan.TaskID]*FailureHealth
	owners   map[plan.TaskID]string // query addresses of all tasks of the app
}

// queryable is a running task of this process.
type queryable struct {
	engines map[string]state.Engine
	kinds   map[string]state.Kind
	fresh   *freshness
}

func newQueries(a *App, c *status.Client) *queries {
	q := &queries{
		app: a, client: c,
		tasks: make(map[plan.TaskID]*queryable), restores: make(map[plan.TaskID]map[string]RestoreHealth),
		failures: make(map[plan.TaskID]*FailureHealth),
	}
	for i := range a.plan.SubTopologies {
		q.counts = append(q.counts, a.taskCount(i))
	}
	return q
}

// add makes a running task available for queries until remove.
func (q *queries) add(r *running) {
	t := &queryable{engines: make(map[string]state.Engine), kinds: make(map[string]state.Kind), fresh: r.fresh}
	for i, spec := range r.sub.Stores {
		t.engines[spec.Name], t.kinds[spec.Name] = r.stores[i].Engine(), spec.Kind
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	q.tasks[r.id] = t
	delete(q.restores, r.id)
}

func (q *queries) remove(id plan.TaskID) {
	q.mu.Lock()
	defer q.mu.Unlock()
	delete(q.tasks, id)
	delete(q.restores, id)
}

// runs reports whether a task runs in this process.
func (q *queries) runs(id plan.TaskID) bool {
	q.mu.RLock()
	defer q.mu.RUnlock()
	return q.tasks[id] != nil
}

// local answers a request from a task of this process.
func (q *queries) local(req pageRequest) (page, error) {
	q.mu.RLock()
	t := q.tasks[req.Task]
	q.mu.RUnlock()
	if t == nil {
		return page{}, q.absent(req.Task)
	}
	engine := t.engines[req.Store]
	if engine == nil {
		return page{}, fmt.Errorf("%w: task %s has no store %q", ErrNoStore, req.Task, req.Store)
	}
	if req.MaxStaleness > 0 {
		// The rows, which are read later, are at least as fresh.
		asOf := t.fresh.asOf()
		if asOf.IsZero() {
			return page{}, fmt.Errorf("%w: task %s has not caught up since it was opened", ErrStale, req.Task)
		}
		if age := time.Since(asOf); age > req.MaxStaleness {
			return page{}, fmt.Errorf("%w: task %s lacks input that is %v old, and MaxStaleness is %v", ErrStale, req.Task, age.Round(time.Millisecond), req.MaxStaleness)
		}
	}
	p, err := readPage(engine, t.kinds[req.Store], req)
	switch {
	case errors.Is(err, state.ErrClosed): // the task has just left
		return page{}, q.absent(req.Task)
	case errors.Is(err, state.ErrRestoring):
		return page{}, fmt.Errorf("%w: store %q of task %s", ErrRestoring, req.Store, req.Task)
	case err != nil:
		return page{}, fmt.Errorf("stream: query of store %q of task %s: %w", req.Store, req.Task, err)
	}
	return p, nil
}

// absent returns the reason why a task does not run in this process.
func (q *queries) absent(id plan.TaskID) error {
	q.app.mu.Lock()
	_, ours := q.app.owned[id]
	q.app.mu.Unlock()
	if ours {
		return fmt.Errorf("%w: task %s", ErrRestoring, id)
	}
	return &NotOwnerError{Task: id, Address: q.ownerElsewhere(id)}
}

// readPage copies rows of an engine.
func readPage(engine state.Reader, kind state.Kind, req pageRequest) (page, error) {
	var p page
	if kind == state.Versioned {
		// Read the note first. The rows then include all versions that are valid at its time.
		note, _, err := engine.Get(nil, statekey.VersionNote())
		if err != nil {
			return page{}, err
		}
		p.Note = note
	}
	size := 0
	limit := max(1, min(req.Limit, pageRows))
	from, to := req.From, req.To
	for again := true; again; {
		again = false
		passed := 0
		err := engine.Scan(from, to, req.Reverse, func(key, value []byte) bool {
			if len(p.Rows) == limit || size >= pageBytes {
				p.More = true
				return false
			}
			if !req.wants(kind, key) {
				if passed++; passed < seekAfter || !req.OneKey {
					return true
				}
				// Continue at the next position that the key can have, in this window or the next one.
				next := req.seek(kind, key)
				if req.Reverse {
					to = next
				} else {
					from = next
				}
				again = true
				return false
			}
			passed = 0
			p.Rows = append(p.Rows, row{Key: bytes.Clone(key), Value: append([]byte{}, value...)})
			size += len(key) + len(value)
			return true
		})
		if err != nil {
			return page{}, err
		}
	}
	if p.More {
		last := p.Rows[len(p.Rows)-1].Key
		if p.Next = last; !req.Reverse {
			p.Next = append(last[:len(last):len(last)], 0)
		}
	}
	return p, nil
}

// wants reports whether the request includes a row.
func (req *pageRequest) wants(kind state.Kind, key []byte) bool {
	if req.OneKey && !bytes.Equal(keyPart(kind, key), req.Key) {
		return false
	}
	if kind == state.Session {
		start, _, _, ok := statekey.SplitSessionKey(key)
		return !ok || start <= req.LatestStart
	}
	return true
}

// seek returns the limit at which to continue after a row of another key.
func (req *pageRequest) seek(kind state.Kind, key []byte) []byte {
	part := keyPart(kind, key)
	at := bytes.Clone(key[:len(key)-len(part)])
	order := bytes.Compare(part, req.Key)
	switch {
	case req.Reverse && order > 0: // the key in the same window, which the limit includes
		return append(append(at, req.Key...), 0)
	case req.Reverse:
		return at
	case order < 0:
		return append(at, req.Key...)
	}
	return nextTime(at)
}

// nextTime increments the time of a window (8 bytes) or session (16 bytes).
func nextTime(next []byte) []byte {
	for at := len(next) - 8; at >= 0; at -= 8 {
		if n := binary.BigEndian.Uint64(next[at:]); n < math.MaxUint64 {
			binary.BigEndian.PutUint64(next[at:], n+1)
			return next
		}
		binary.BigEndian.PutUint64(next[at:], 0)
	}
	return bytes.Repeat([]byte{0xff}, len(next)+1) // there is no later time
}

// keyPart returns the user's key in a key of a store.
func keyPart(kind state.Kind, stored []byte) []byte {
	switch kind {
	case state.Window:
		return stored[min(statekey.WindowStartSize, len(stored)):]
	case state.Session:
		return stored[min(statekey.SessionSpanSize, len(stored)):]
	}
	return stored
}

// pageReader reads the rows of a task in pages.
type pageReader struct {
	queries *queries
	request pageRequest
	begun   bool
	page    page
}

// head returns the next row and does not remove it.
func (r *pageReader) head(ctx context.Context) (row, bool, error) {
	for len(r.page.Rows) == 0 {
		if r.begun && !r.page.More {
			return row{}, false, nil
		}
		if r.begun {
			if r.request.Reverse {
				r.request.To = r.page.Next
			} else {
				r.request.From = r.page.Next
			}
		}
		p, err := r.queries.page(ctx, r.request)
		if err != nil {
			return row{}, false, err
		}
		r.page, r.begun = p, true
	}
	return r.page.Rows[0], true, nil
}

// nextRow removes the first row, or in reverse order the last one, of several tasks.
func nextRow(ctx context.Context, readers []*pageReader, reverse bool) (best row, found bool, err error) {
	var from *pageReader
	for _, r := range readers {
		head, more, err := r.head(ctx)
		if err != nil {
			return row{}, false, err
		}
		if !more {
			continue
		}
		if order := bytes.Compare(head.Key, best.Key); from == nil || order < 0 && !reverse || order > 0 && reverse {
			best, from = head, r
		}
	}
	if from == nil {
		return row{}, false, nil
	}
	from.page.Rows = from.page.Rows[1:]
	best.partition = from.request.Task.Partition
	return best, true, nil
}

// page answers a request. If another process has the task, it asks that one.
func (q *queries) page(ctx context.Context, req pageRequest) (page, error) {
	if err := ctx.Err(); err != nil {
		return page{}, err
	}
	if n := q.counts[req.Task.SubTopology]; req.Task.Partition >= n {
		return page{}, fmt.Errorf("%w: store %q has %d partitions and no partition %d", ErrNoStore, req.Store, n, req.Task.Partition)
	}
	p, err := q.local(req)
	var elsewhere *NotOwnerError
	if req.here || !errors.As(err, &elsewhere) || elsewhere.Address == "" {
		return p, err
	}
	req.App = q.app.cfg.AppID
	return q.follow(ctx, elsewhere.Address, req)
}

// freshness tracks how much of its input a task has committed. It is safe for concurrent use.
type freshness struct {
	seen func(client.Partition) (end int64, at time.Time, known bool)

	mu      sync.Mutex
	sources []freshSource
}

// freshSource is an input partition of a task.
type freshSource struct {
	partition client.Partition
	committed int64
	// end is the end of the input at the time at. When committed reaches end, the state contains all input up to that time, and
	// reached becomes at.
	end     int64
	at      time.Time
	reached time.Time
}

// commit records the committed offsets.
func (f *freshness) commit(offsets map[client.Partition]client.Offset) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for i := range f.sources {
		s := &f.sources[i]
		if o, moved := offsets[s.partition]; moved {
			s.committed = o.Offset
		}
		f.look(s)
	}
}

// look replaces end with the last known end, but only after committed has reached end. With constant input it would
// never reach the latest one.
func (f *freshness) look(s *freshSource) {
	if !s.at.IsZero() && s.committed < s.end {
		return
	}
	s.reached = s.at
	end, at, known := f.seen(s.partition)
	if !known || !at.After(s.at) {
		return
	}
	if s.end, s.at = end, at; s.committed >= end {
		s.reached = at
	}
}

// asOf returns the time up to which the committed state contains all input, or the zero time if that is not known yet.
func (f *freshness) asOf() time.Time {
	f.mu.Lock()
	defer f.mu.Unlock()
	var oldest time.Time
	for i := range f.sources {
		s := &f.sources[i]
		f.look(s)
		if i == 0 || s.reached.Before(oldest) {
			oldest = s.reached
		}
	}
	return oldest
}
