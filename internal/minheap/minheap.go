// Package minheap implements a priority queue. Unlike container/heap, it needs only one method, and doesn't allocate for each item.
package minheap

// ordered is a type whose values have a strict order.
type ordered[T any] interface{ Before(T) bool }

// Heap is a heap with the least item at index 0.
type Heap[T ordered[T]] []T

// Push adds an item.
func (h *Heap[T]) Push(item T) {
	*h = append(*h, item)
	list := *h
	for at := len(list) - 1; at > 0; {
		parent := (at - 1) / 2
		if !list[at].Before(list[parent]) {
			return
		}
		list[at], list[parent] = list[parent], list[at]
		at = parent
	}
}

// Pop removes and returns the least item.
func (h *Heap[T]) Pop() T {
	list := *h
	var none T
	first := list[0]
	last := len(list) - 1
	list[0] = list[last]
	list[last] = none
	*h = list[:last]
	h.FixFirst()
	return first
}

// FixFirst restores the order after the least item has changed.
func (h Heap[T]) FixFirst() {
	for at, child := 0, 1; child < len(h); at, child = child, 2*child+1 {
		if child+1 < len(h) && h[child+1].Before(h[child]) {
			child++
		}
		if !h[child].Before(h[at]) {
			return
		}
		h[at], h[child] = h[child], h[at]
	}
}
