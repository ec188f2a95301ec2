// Package wake signals between goroutines, through channels that carry no data.
package wake

import "context"

// Up signals the goroutine that receives from c, and never blocks. Give c a buffer of one. Then a signal that arrives while
// the receiver is busy isn't lost, and several such signals count as one.
func Up(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// Await waits until c is signaled or closed, or until ctx ends. It reports whether the signal has come.
func Await(ctx context.Context, c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	case <-ctx.Done():
		return false
	}
}

// IsClosed reports whether c is closed. Use it only for channels on which nothing is sent.
func IsClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}
