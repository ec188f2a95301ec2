package timers

// ordered is a type whose values have a strict order.
type ordered[T any] interface{ Before(T) bool }

// MinHeap is a heap with the least item at index 0.
type MinHeap[T ordered[T]] []T

// Push adds an item.
func (h *MinHeap[T]) Push(item T) {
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
func (h *MinHeap[T]) Pop() T {
	list := *h
	var none T
	first := list[0]
	last := len(list) - 1
	list[0] = list[last]
	list[last] = none
	list = list[:last]
	*h = list
	for at := 0; ; {
		least := at
		for child := 2*at + 1; child <= 2*at+2 && child < len(list); child++ {
			if list[child].Before(list[least]) {
				least = child
			}
		}
		if least == at {
			return first
		}
		list[at], list[least] = list[least], list[at]
		at = least
	}
}
