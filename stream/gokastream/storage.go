package gokastream

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"iter"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/lovoo/goka/storage"

	"github.com/leatlog/leat/internal/plan/statekey"
	"github.com/leatlog/leat/state"
)

const (
	// pendingBytes and pendingWrites bound the writes that wait in memory.
	pendingBytes  = 1 << 20
	pendingWrites = 4096
	// checkpointInterval is the minimum time between a store's periodic checkpoints.
	checkpointInterval = 30 * time.Second
)

// openFunc is the Open method of a state.Backend.
type openFunc func(ctx context.Context, task string, spec state.Spec) (state.Engine, error)

// storageBuilder returns a goka storage builder backed by state engines. identify returns a topic's current ID. If
// the ID has changed since a store was written, the store starts empty.
func storageBuilder(open openFunc, identify func(ctx context.Context, topic string) (state.LogID, error)) storage.Builder {
	return func(topic string, partition int32) (storage.Storage, error) {
		if partition < 0 {
			return nil, fmt.Errorf("gokastream: storage of %s: invalid partition %d", topic, partition)
		}
		return &store{open: open, identify: identify, topic: topic, partition: partition}, nil
	}
}

// store implements goka's Storage on top of a state engine. It buffers writes in memory and applies them in batches.
// Reads see the buffered writes. It is safe for concurrent use.
type store struct {
	open      openFunc
	identify  func(ctx context.Context, topic string) (state.LogID, error)
	topic     string
	partition int32

	mu         sync.RWMutex
	engine     state.Engine // nil while it is not open
	log        state.LogID  // id of the topic
	pending    map[string][]byte
	size       int
	batch      state.Batch
	offset     int64
	known      bool // whether offset is valid
	checkpoint time.Time
	iterators  map[*iterator]struct{}
}

var _ storage.Storage = (*store)(nil)

func (s *store) wrap(what string, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("gokastream: storage of %s-%d: %s: %w", s.topic, s.partition, what, err)
}

// task returns the task name under which the partition is stored. It escapes dots, which topic names allow but task
// names don't.
func (s *store) task() string {
	return "goka_" + strings.NewReplacer("_", "__", ".", "_-").Replace(s.topic) + "_" + strconv.Itoa(int(s.partition))
}

// Open implements storage.Storage.
func (s *store) Open() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.engine != nil {
		return s.wrap("open", state.ErrOpen)
	}
	log, err := s.identify(context.Background(), s.topic)
	if err != nil {
		return s.wrap("open", err)
	}
	engine, err := s.open(context.Background(), s.task(), state.Spec{Name: "table", Kind: state.KeyValue, NoChangelog: true})
	if err != nil {
		return s.wrap("open", err)
	}
	if position, found := engine.Position(); found && !position.Log.Matches(log) {
		if err := engine.Clear(); err != nil {
			return s.wrap("open", errors.Join(err, engine.Close()))
		}
	}
	position, found := engine.Position()
	s.engine = engine
	s.log = log
	s.pending = map[string][]byte{}
	s.size = 0
	s.iterators = map[*iterator]struct{}{}
	s.checkpoint = time.Now()
	s.offset = position.Offset
	s.known = found
	return nil
}

// Close implements storage.Storage. All writes are durable when it returns. It ends the open iterators.
func (s *store) Close() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.engine == nil {
		return nil
	}
	for i := range s.iterators {
		i.end()
	}
	err := errors.Join(s.durable(), s.engine.Close())
	s.engine = nil
	return s.wrap("close", err)
}

// Has implements storage.Storage.
func (s *store) Has(key string) (bool, error) {
	value, err := s.Get(key)
	return value != nil, err
}

// Get implements storage.Storage.
func (s *store) Get(key string) ([]byte, error) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	if s.engine == nil {
		return nil, s.wrap("get", state.ErrClosed)
	}
	if value, ok := s.pending[key]; ok {
		return bytes.Clone(value), nil // a deletion is nil
	}
	value, found, err := s.engine.Get([]byte{}, []byte(key))
	if err != nil || !found {
		return nil, s.wrap("get", err)
	}
	return value, nil
}

// Set implements storage.Storage. Like goka's memory storage, it refuses a nil value.
func (s *store) Set(key string, value []byte) error {
	if value == nil {
		return fmt.Errorf("gokastream: storage of %s-%d: set %q: the value is nil: use Delete", s.topic, s.partition, key)
	}
	return s.write(key, append([]byte{}, value...))
}

// Delete implements storage.Storage.
func (s *store) Delete(key string) error { return s.write(key, nil) }

func (s *store) write(key string, value []byte) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.engine == nil {
		return s.wrap("write", state.ErrClosed)
	}
	s.pending[key] = value
	s.size += len(key) + len(value)
	if s.size < pendingBytes && len(s.pending) < pendingWrites {
		return nil
	}
	return s.wrap("write", s.apply())
}

// apply flushes the buffered writes to the engine. On error, they remain buffered.
func (s *store) apply() error {
	s.batch.Reset()
	for key, value := range s.pending {
		if value == nil {
			s.batch.Delete([]byte(key))
		} else {
			s.batch.Put([]byte(key), value)
		}
	}
	if s.batch.Len() == 0 {
		return nil
	}
	if err := s.engine.Apply(&s.batch); err != nil {
		return err
	}
	clear(s.pending)
	s.size = 0
	return nil
}

// durable flushes the buffered writes, and takes a checkpoint if goka has set a new offset.
func (s *store) durable() error {
	if err := s.apply(); err != nil {
		return err
	}
	s.checkpoint = time.Now()
	if last, found := s.engine.Position(); !s.known || (found && last.Offset == s.offset) {
		return nil
	}
	return s.engine.Checkpoint(state.Position{Log: s.log, Offset: s.offset, LeaderEpoch: -1})
}

// GetOffset implements storage.Storage.
func (s *store) GetOffset(otherwise int64) (int64, error) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	if !s.known {
		return otherwise, nil
	}
	return s.offset, nil
}

// SetOffset implements storage.Storage.
func (s *store) SetOffset(offset int64) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.engine == nil {
		return s.wrap("set the offset", state.ErrClosed)
	}
	s.offset = offset
	s.known = true
	if time.Since(s.checkpoint) < checkpointInterval {
		return nil
	}
	return s.wrap("checkpoint", s.durable())
}

// MarkRecovered implements storage.Storage.
func (s *store) MarkRecovered() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.engine == nil {
		return s.wrap("mark recovered", state.ErrClosed)
	}
	return s.wrap("checkpoint", s.durable())
}

// Iterator implements storage.Storage.
func (s *store) Iterator() (storage.Iterator, error) { return s.IteratorWithRange(nil, nil) }

// IteratorWithRange implements storage.Storage. Without a limit, start is a prefix, as in goka's own storages.
func (s *store) IteratorWithRange(start, limit []byte) (storage.Iterator, error) {
	if len(limit) == 0 {
		limit = statekey.PrefixEnd(start)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.engine == nil {
		return nil, s.wrap("iterate", state.ErrClosed)
	}
	if err := s.apply(); err != nil {
		return nil, s.wrap("iterate", err)
	}
	i := &iterator{store: s, from: bytes.Clone(start), to: limit}
	i.begin(i.from)
	s.iterators[i] = struct{}{}
	return i, nil
}

// iterator adapts an engine's Scan to goka's pull-style iterator. It sees the store as of its creation or its last
// Seek. Only one goroutine may use it, but closing the store can end it at any time.
type iterator struct {
	store    *store
	from, to []byte

	mu         sync.Mutex // guards against store.Close
	ended      bool
	next       func() (key, value []byte, ok bool)
	stop       func()
	key, value []byte
	err        error
}

// begin starts a scan at from, and pauses it just before the first row, so that the scan takes its snapshot now.
func (i *iterator) begin(from []byte) {
	engine := i.store.engine
	i.next, i.stop = iter.Pull2(func(yield func(key, value []byte) bool) {
		pauseOnce := sync.OnceValue(func() bool { return yield(nil, nil) })
		if err := engine.Scan(from, i.to, false, func(key, value []byte) bool { return pauseOnce() && yield(key, value) }); err != nil {
			i.err = i.store.wrap("iterate", err)
		}
	})
	i.step()
}

// Next implements storage.Iterator.
func (i *iterator) Next() bool {
	i.mu.Lock()
	defer i.mu.Unlock()
	return i.step()
}

// step moves to the next row. It returns false after the last row, and once the scan has been stopped.
func (i *iterator) step() (ok bool) {
	i.key, i.value, ok = i.next()
	return ok
}

// Seek implements storage.Iterator. It moves to the first key that is not less than the given one.
func (i *iterator) Seek(key []byte) bool {
	i.mu.Lock()
	defer i.mu.Unlock()
	if i.ended {
		return false
	}
	i.stop()
	if bytes.Compare(key, i.from) < 0 {
		key = i.from
	}
	i.begin(bytes.Clone(key))
	return i.step()
}

// Err implements storage.Iterator.
func (i *iterator) Err() error { return i.err }

// Key implements storage.Iterator. The bytes are valid until the next step.
func (i *iterator) Key() []byte { return i.key }

// Value implements storage.Iterator. The bytes are valid until the next step.
func (i *iterator) Value() ([]byte, error) { return i.value, i.err }

// Release implements storage.Iterator.
func (i *iterator) Release() {
	i.store.mu.Lock()
	delete(i.store.iterators, i)
	i.store.mu.Unlock()
	i.end()
}

func (i *iterator) end() {
	i.mu.Lock()
	defer i.mu.Unlock()
	i.stop()
	i.ended = true
	i.key = nil
	i.value = nil
}
