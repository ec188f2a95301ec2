// Package workqueue runs functions one after the other.
package workqueue

import "sync"

// Queue runs functions one at a time, in the order they were added. It only uses a goroutine while it has work. Its
// methods are safe for concurrent use. Set the exported fields before first use.
type Queue struct {
	// Go runs a function on a new goroutine. Default: the go statement.
	Go func(f func())
	// Settle, if set, runs after each batch. A batch contains the functions that were added while
	// the previous one ran.
	Settle func()

	mu      sync.Mutex
	waiting []func()
	running bool
	closed  bool
}

// Put queues f and returns immediately. If the queue is closed, Put returns false and f never runs.
func (q *Queue) Put(f func()) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.closed {
		return false
	}
	q.add(f)
	return true
}

func (q *Queue) add(f func()) {
	q.waiting = append(q.waiting, f)
	switch {
	case q.running:
		return
	case q.Go == nil:
		go q.run()
	default:
		q.Go(q.run)
	}
	q.running = true
}

func (q *Queue) run() {
	for {
		q.mu.Lock()
		batch := q.waiting
		q.waiting = nil
		q.running = len(batch) > 0
		q.mu.Unlock()
		if len(batch) == 0 {
			return
		}
		for _, f := range batch {
			f()
		}
		if q.Settle != nil {
			q.Settle()
		}
	}
}

// Close closes the queue, with last as its final function. It waits until all queued functions, including last, have
// returned.
func (q *Queue) Close(last func()) {
	done := make(chan struct{})
	q.mu.Lock()
	q.closed = true
	q.add(func() {
		defer close(done)
		last()
	})
	q.mu.Unlock()
	<-done
}
