package client

import (
	"context"
	"maps"
	"sync"
)

// sharedLookups lets goroutines share their requests for the metadata of the same topics.
//
// Each task that opens looks up its topics, and each response lists all their partitions. With 1,000 tasks those would be a
// million entries. So only one such request is under way at a time. Its result can be older than a caller who arrives
// meanwhile. These callers therefore wait, and share the next one. The zero value is ready for use.
type sharedLookups struct {
	mu     sync.Mutex
	byName map[string]*sharedLookup
}

type sharedLookup struct {
	callers int // guarded by sharedLookups.mu, like begun
	begun   int // number of requests so far

	lock   chan struct{} // has a value while a caller uses the fields below
	number int           // of the request whose result this is
	topics map[string]*Topic
	err    error
}

// fresh returns the result of a call of request that has begun after this call. name identifies what it asks for.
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
			return topics, err // the others have not given up
		}
		l.number = number
		l.topics = topics
		l.err = err
	}
	return maps.Clone(l.topics), l.err
}
