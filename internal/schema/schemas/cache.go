package schemas

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"sync"
	"time"

	"github.com/leatlog/leat/internal/plan"
)

const (
	// patience is how long callers wait for a request. It is well below the transaction timeout. While the registry is
	// down, shortPatience applies instead, so that the waits of many tasks don't add up.
	patience, shortPatience = time.Second, 50 * time.Millisecond
	// errorLifetime is how long an error is cached, so that a run of records with the same unknown ID doesn't cause one
	// request each.
	errorLifetime = time.Second
	// unseenLifetime is how long a permanent error is kept for a caller that gave up waiting. It exceeds any task's retry
	// delay. Otherwise a task could start one slow request after another and never see the answer.
	unseenLifetime = 2 * time.Minute
	// loadTimeout limits the total time spent loading one entry.
	loadTimeout = time.Minute
	// maxEntries and maxBytes limit a cache's size. maxBytes counts schema text.
	maxEntries, maxBytes = 4096, 16 << 20
)

// Cache runs registry requests in the background and caches their results. The zero value is an empty cache. It is
// safe for concurrent use.
type Cache[K comparable, V interface{ Size() int }] struct {
	mu      sync.RWMutex
	entries map[K]*entry[V]
	bytes   int
}

// entry is a pending or finished request. Its result is guarded by the cache's lock.
type entry[V any] struct {
	done chan struct{}
	// until is when callers stop waiting for a pending request, or when a cached error expires.
	until    time.Time
	finished bool
	value    V
	err      error
}

// Known returns a result if the cache has it. It does not allocate.
func (c *Cache[K, V]) Known(key K) (value V, found bool) {
	c.mu.RLock()
	defer c.mu.RUnlock()
	if e := c.entries[key]; e != nil && e.finished && e.err == nil {
		return e.value, true
	}
	return value, false
}

// Load returns the result for a key. If necessary it runs load on another goroutine, and returns a temporary error if that is slow.
func (c *Cache[K, V]) Load(client *Client, key K, load func(context.Context) (V, error)) (value V, err error) {
	c.mu.Lock()
	e := c.entries[key]
	if e == nil || (e.err != nil && time.Now().After(e.until)) {
		e = &entry[V]{done: make(chan struct{}), until: time.Now().Add(patience)}
		if client.down.Load() != nil {
			e.until = time.Now().Add(shortPatience)
		}
		c.add(key, e)
		go c.run(e, load)
	}
	wait := time.Until(e.until)
	c.mu.Unlock()
	select {
	case <-e.done:
	case <-time.After(wait):
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if e.finished {
		if time.Until(e.until) > errorLifetime {
			e.until = time.Now().Add(errorLifetime)
		}
		return e.value, e.err
	}
	slow := fmt.Errorf("%w: the Schema Registry has not answered yet", plan.ErrTemporary)
	client.down.CompareAndSwap(nil, &slow)
	if last := client.down.Load(); last != nil {
		return value, *last
	}
	return value, slow
}

func (c *Cache[K, V]) run(e *entry[V], load func(context.Context) (V, error)) {
	ctx, cancel := context.WithTimeout(context.Background(), loadTimeout)
	defer cancel()
	value, err := load(ctx)
	c.mu.Lock()
	defer c.mu.Unlock()
	e.finished = true
	e.value = value
	e.err = err
	e.until = time.Now().Add(unseenLifetime)
	if err == nil {
		c.bytes += value.Size()
	} else if errors.Is(err, plan.ErrTemporary) {
		e.until = time.Now().Add(shortPatience)
	}
	close(e.done)
}

// Put adds a result.
func (c *Cache[K, V]) Put(key K, value V) {
	e := &entry[V]{done: make(chan struct{}), finished: true, value: value}
	close(e.done)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.add(key, e)
	c.bytes += value.Size()
}

// add adds an entry. A full cache evicts errors first, so that records with random IDs don't displace schemas.
func (c *Cache[K, V]) add(key K, e *entry[V]) {
	if len(c.entries) >= maxEntries {
		maps.DeleteFunc(c.entries, func(_ K, e *entry[V]) bool { return e.err != nil })
	}
	if c.entries == nil || len(c.entries) >= maxEntries || c.bytes > maxBytes {
		c.entries = map[K]*entry[V]{}
		c.bytes = 0
	}
	c.entries[key] = e
}
