package metrics

import "sync"

// budget limits the total size of the requests in flight. A single host may use three quarters of the limit, since it
// could be a load balancer. The last quarter is reserved for hosts with little in flight, so that one busy host can't
// starve the others.
type budget struct {
	limit int

	mu     sync.Mutex
	used   int
	byHost map[string]int
}

// take tries to reserve bytes for host, and reports whether it succeeded.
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
