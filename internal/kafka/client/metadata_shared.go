package client

import (
	"context"
	"maps"
	"sync"
)

// sharedLookups coalesces concurrent metadata requests for the same topics. The zero value is ready for use.
//
// Every task looks up its topics when it opens, and every response lists all their partitions. With 1,000 tasks, that
// would add up to a million entries. So only one such request is in flight at a time. Callers that arrive in the
// meantime can't use its result, which may be stale for them. They wait and share the next request.
type sharedLookups struct {
	mu     sync.Mutex
	byName map[string]*sharedLookup
}

type sharedLookup struct {
	callers int // guarded by sharedLookups.mu, like begun
	begun   int // number of requests so far

	lock   chan struct{} // a semaphore that guards the fields below
	number int           // the sequence number of the request whose result is stored below
	topics map[string]*Topic
	err    error
}

// fresh returns the result of a request that started after fresh was called. Callers that pass the same name share
// requests.
func (s *sharedLookups) fresh(ctx context.Context, name string, request func() (map[string]*Topic, error)) (map[string]*Topic, error) {
	s.mu.Lock()
	l := s.byName[name]
	if l == nil {
		l = &sharedLookup{lock: make(chan struct{}, 1)}
		if s.byName == nil {
			s.byName = map[string]*sharedLookup{}
		}
		s.byName[name] = l
	}
	l.callers++
	earlier := l.begun
	s.mu.Unlock()
	defer func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		l.callers--
		if l.callers == 0 {
			delete(s.byName, name)
		}
	}()
	select {
	case l.lock <- struct{}{}:
		defer func() { <-l.lock }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	if l.number <= earlier {
		s.mu.Lock()
		l.begun++
		number := l.begun
		s.mu.Unlock()
		topics, err := request()
		if ctx.Err() != nil {
			return topics, err // don't share our cancellation with the other callers
		}
		l.number = number
		l.topics = topics
		l.err = err
	}
	return maps.Clone(l.topics), l.err
}
