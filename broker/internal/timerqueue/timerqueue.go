// Package timerqueue provides a priority queue of items ordered by due time.
package timerqueue

import (
	"container/heap"
	"time"
)

// Item is an entry in a [Queue]. The zero value is not queued.
type Item[T any] struct {
	Value T
	At    time.Time // due time; while the item is queued, only Set may change it
	place int       // heap index plus one, or 0 if not queued
}

// Queue holds items ordered by due time. The zero value is an empty queue. It is not safe for concurrent use.
type Queue[T any] struct{ items items[T] }

// Set sets an item's due time, adding the item to the queue if necessary.
func (q *Queue[T]) Set(e *Item[T], at time.Time) {
	e.At = at
	if e.place > 0 {
		heap.Fix(&q.items, e.place-1)
	} else {
		heap.Push(&q.items, e)
	}
}

// Remove removes an item from the queue, and reports whether it was queued.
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

// Earlier returns next or the first item's due time, whichever is earlier. A zero time means never.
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
