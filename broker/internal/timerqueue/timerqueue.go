// Package timerqueue orders things by the time at which they are due.
package timerqueue

import (
	"container/heap"
	"time"
)

// Item is an entry of a [Queue]. The zero value is in no queue.
type Item[T any] struct {
	Value T
	At    time.Time // changed by Set only, while the item is in a queue
	place int       // in the queue plus one
}

// Queue holds items in the order of their times. The zero value is empty. Not safe for concurrent
// use.
type Queue[T any] struct{ items items[T] }

// Set adds an item, or moves it if it is in the queue.
func (q *Queue[T]) Set(e *Item[T], at time.Time) {
	e.At = at
	if e.place > 0 {
		heap.Fix(&q.items, e.place-1)
	} else {
		heap.Push(&q.items, e)
	}
}

// Remove takes an item out, if it is in the queue, and reports whether it was.
func (q *Queue[T]) Remove(e *Item[T]) bool {
	if e.place == 0 {
		return false
	}
	heap.Remove(&q.items, e.place-1)
	return true
}

// Has reports whether an item is in the queue.
func (q *Queue[T]) Has(e *Item[T]) bool { return e.place > 0 }

// First returns the item that is due first, or nil if the queue is empty.
func (q *Queue[T]) First() *Item[T] {
	if len(q.items) == 0 {
		return nil
	}
	return q.items[0]
}

// Len returns the number of items.
func (q *Queue[T]) Len() int { return len(q.items) }

// Earlier returns the earlier of the first item's time and next. A zero next means never.
func (q *Queue[T]) Earlier(next time.Time) time.Time {
	if first := q.First(); first != nil && (next.IsZero() || first.At.Before(next)) {
		return first.At
	}
	return next
}

type items[T any] []*Item[T]

func (h items[T]) Len() int           { return len(h) }
func (h items[T]) Less(i, j int) bool { return h[i].At.Before(h[j].At) }
func (h items[T]) Swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].place = i + 1
	h[j].place = j + 1
}

func (h *items[T]) Push(x any) {
	e := x.(*Item[T])
	*h = append(*h, e)
	e.place = len(*h)
}

func (h *items[T]) Pop() any {
	last := len(*h) - 1
	e := (*h)[last]
	(*h)[last] = nil
	*h = (*h)[:last]
	e.place = 0
	return e
}
