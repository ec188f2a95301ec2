package workqueue

import "sync"

// Gather assembles a result from n parts that arrive concurrently. Call the returned function once per part, from any
// goroutine, passing a function that stores the part. These fill functions run one at a time. done is called after
// the last part, or immediately if n is 0.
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
