package broker

import "sync"

// tasks tracks a group of goroutines. Unlike sync.WaitGroup, it allows new goroutines to start at any time during a
// wait. That happens while replicas are closing, when the coordinators' last appends complete. The zero value is
// ready to use.
type tasks struct {
	mu      sync.Mutex
	running int
	idle    chan struct{} // closed when the last one ends; nil unless a goroutine waits
}

// run runs f on a new goroutine.
func (t *tasks) run(f func()) {
	t.mu.Lock()
	t.running++
	t.mu.Unlock()
	go func() {
		defer t.ended()
		f()
	}()
}

func (t *tasks) ended() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.running--
	if t.running == 0 && t.idle != nil {
		close(t.idle)
		t.idle = nil
	}
}

// wait blocks until none of the group's goroutines is running.
func (t *tasks) wait() {
	t.mu.Lock()
	if t.running == 0 {
		t.mu.Unlock()
		return
	}
	if t.idle == nil {
		t.idle = make(chan struct{})
	}
	idle := t.idle
	t.mu.Unlock()
	<-idle
}
