package metrics

import "sync"

// budget limits the bytes of the requests in progress. One host can use three quarters of it, which it needs if it is a load
// balancer. The last quarter is only for hosts that hold little, so a host that fills the rest does not stop the others.
type budget struct {
	limit int

	mu     sync.Mutex
	used   int
	byHost map[string]int
}

// take reports whether a host may hold some more bytes, and counts them if so.
func (b *budget) take(host string, bytes int) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	used, own := b.used+bytes, b.byHost[host]+bytes
	if used > b.limit || (used > b.limit/4*3 && own > b.limit/16) {
		return false
	}
	b.used = used
	b.byHost[host] = own
	return true
}

// release returns bytes that a host has taken.
func (b *budget) release(host string, bytes int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.used -= bytes
	b.byHost[host] -= bytes
	if b.byHost[host] == 0 {
		delete(b.byHost, host)
	}
}
