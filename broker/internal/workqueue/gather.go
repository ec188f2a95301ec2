package workqueue

import "sync"

// Gather collects the parts of an answer. The caller calls the returned function n times, on any
// goroutine, with functions that fill in one part each. They run one at a time. Gather calls done
// after the last one, or at once if n is 0.
func Gather(n int, done func()) func(fill func()) {
	if n == 0 {
		done()
	}
	var mu sync.Mutex
	return func(fill func()) {
		mu.Lock()
		fill()
		n--
		last := n == 0
		mu.Unlock()
		if last {
			done()
		}
	}
}
