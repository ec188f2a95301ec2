package sse

import (
	"context"
	"net/http"
	"sync"
	"time"

	"github.com/leatlog/leat/internal/pause"
)

// Shutdowns lets handlers notice [http.Server.Shutdown], which waits for requests but doesn't cancel them. The zero value
// is ready, and safe for concurrent use.
type Shutdowns struct {
	mu sync.Mutex
	// begun maps each server to a context that is canceled when shutdown begins. Shutdown hooks can't be unregistered, so
	// a hook per request would leak.
	begun map[*http.Server]context.Context
}

// Limit derives a context from a request's context. It is canceled once the server has been shutting down for the
// grace period.
func (s *Shutdowns) Limit(ctx context.Context, grace time.Duration) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	server, ok := ctx.Value(http.ServerContextKey).(*http.Server)
	if !ok {
		return ctx, cancel
	}
	stopWatching := context.AfterFunc(s.watch(server), func() {
		pause.For(ctx, grace)
		cancel()
	})
	return ctx, func() {
		stopWatching()
		cancel()
	}
}

func (s *Shutdowns) watch(server *http.Server) context.Context {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.begun == nil {
		s.begun = map[*http.Server]context.Context{}
	}
	if s.begun[server] == nil {
		begun, begin := context.WithCancel(context.Background())
		server.RegisterOnShutdown(begin)
		s.begun[server] = begun
	}
	return s.begun[server]
}
