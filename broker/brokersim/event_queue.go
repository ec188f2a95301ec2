package brokersim

import "time"

// event is a function scheduled to run at a virtual time. If life is set, the event belongs to that process.
type event struct {
	at    time.Duration
	order int
	life  *Life
	run   func()
}

// eventQueue is a priority queue of events, ordered by time and then by insertion order. The heap entries contain no
// pointers, so moving them creates no work for the garbage collector.
type eventQueue struct {
	heap []queued
	what []happening
	free []int32 // indexes of unused slots
}

type queued struct {
	at    time.Duration
	order int
	what  int32
}

type happening struct {
	life *Life
	run  func()
}

func (e *queued) before(other *queued) bool {
	return e.at < other.at || (e.at == other.at && e.order < other.order)
}

func (q *eventQueue) push(e event) {
	place := int32(len(q.what))
	if last := len(q.free) - 1; last >= 0 {
		place = q.free[last]
		q.free = q.free[:last]
		q.what[place] = happening{e.life, e.run}
	} else {
		q.what = append(q.what, happening{e.life, e.run})
	}
	entry := queued{e.at, e.order, place}
	q.heap = append(q.heap, entry)
	at := len(q.heap) - 1
	for at > 0 {
		parent := (at - 1) / 2
		if !entry.before(&q.heap[parent]) {
			break
		}
		q.heap[at] = q.heap[parent]
		at = parent
	}
	q.heap[at] = entry
}

// next returns the time of the first event, and false if there is none.
func (q *eventQueue) next() (time.Duration, bool) {
	if len(q.heap) == 0 {
		return 0, false
	}
	return q.heap[0].at, true
}

// pop removes the first event. The queue must not be empty.
func (q *eventQueue) pop() event {
	first := q.heap[0]
	end := len(q.heap) - 1
	entry := q.heap[end]
	q.heap = q.heap[:end]
	at := 0
	for {
		child := 2*at + 1
		if child >= end {
			break
		}
		if child+1 < end && q.heap[child+1].before(&q.heap[child]) {
			child++
		}
		if !q.heap[child].before(&entry) {
			break
		}
		q.heap[at] = q.heap[child]
		at = child
	}
	if end > 0 {
		q.heap[at] = entry
	}
	h := q.what[first.what]
	q.what[first.what] = happening{}
	q.free = append(q.free, first.what)
	return event{first.at, first.order, h.life, h.run}
}
