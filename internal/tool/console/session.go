package console

import (
	"context"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"

	"github.com/leatlog/leat/internal/kafka/client"
)

const (
	maxSessions = 64
	// maxHosts limits the sessions of one user, who could otherwise lock out all others.
	maxHosts = 8
	// maxTransfers limits the forms and downloads of a session. Each holds megabytes while it waits for the visitor.
	maxTransfers = 4
	// maxRequests limits the open requests of a session, including those for events.
	maxRequests = 64
)

// sessionKey contains all that ACLs can depend on. Sessions share no data.
type sessionKey struct{ user, host string }

// session is the connection of a visitor to the cluster, and what the console has seen through it.
type session struct {
	Visitor
	console *Console
	client  *client.Client
	ctx     context.Context // ends with the session
	end     context.CancelFunc
	// readers limits the fetches in progress, each of which can hold a large batch.
	readers chan struct{}
	// transfers has an element for each form and download in progress.
	transfers chan struct{}

	rollCalls cached[struct{}]
	snapshots cached[*snapshot]
	manifests manifests
	history   history
	// isPlan says, by topic ID, whether a topic is an app's plan topic. It is only used while a snapshot is loaded.
	isPlan map[[16]byte]bool

	appSurvey    appSurvey
	uploadedPlan atomic.Pointer[uploadedPlan]

	// Under Console.mu.
	requests int
	left     time.Time // when the last request ended
}

// enter returns the session of a request, and starts it if necessary. The caller must call leave.
func (c *Console) enter(r *http.Request) (*session, error) {
	visitor := c.cfg.Visitor(r)
	host, _, _ := net.SplitHostPort(r.RemoteAddr) // the server has set it
	key := sessionKey{visitor.User, host}
	c.mu.Lock()
	defer c.mu.Unlock()
	s := c.sessions[key]
	if s == nil && c.fullLocked(key.user) {
		c.endIdleLocked(0)
	}
	switch {
	case c.ctx.Err() != nil:
		return nil, statusError{http.StatusServiceUnavailable, "the console is stopping"}
	case s == nil && c.fullLocked(key.user), s != nil && s.requests >= maxRequests:
		return nil, statusError{http.StatusTooManyRequests, "too many pages of the console are open: close some, or try again later"}
	case s == nil:
		visitor.Cluster.ClientID = "leat-console"
		visitor.Cluster.RetryTimeout = c.partTimeout
		visitor.Cluster.Logger = zerolog.Nop()
		visitor.Cluster.Inspect = true
		cl, err := client.New(visitor.Cluster)
		if err != nil {
			return nil, err
		}
		s = &session{Visitor: visitor, console: c, client: cl, readers: make(chan struct{}, 2), transfers: make(chan struct{}, maxTransfers)}
		s.ctx, s.end = context.WithCancel(c.ctx)
		c.sessions[key] = s
		c.running.Go(s.run)
	}
	s.requests++
	return s, nil
}

// fullLocked reports whether there is no room for another session of a user.
func (c *Console) fullLocked(user string) bool {
	hosts := 0
	for key := range c.sessions {
		if key.user == user {
			hosts++
		}
	}
	return hosts >= maxHosts || len(c.sessions) >= maxSessions
}

func (s *session) leave() {
	s.console.mu.Lock()
	defer s.console.mu.Unlock()
	s.requests--
	s.left = time.Now()
}

// endIdleLocked ends the sessions that have had no request for some time.
func (c *Console) endIdleLocked(idle time.Duration) {
	for key, s := range c.sessions {
		if s.requests == 0 && time.Since(s.left) >= idle {
			s.end()
			delete(c.sessions, key)
		}
	}
}

// run continues the history while no page is open, until the session ends.
func (s *session) run() {
	defer s.client.Close()
	for c := s.console; sleep(s.ctx, 5*c.refresh); {
		_ = c.contain(func() error { // the next page shows an error that lasts
			now, err := s.snapshot()
			if err == nil && s.history.hasApps() {
				s.apps(s.ctx, now)
			}
			return err
		})
		c.mu.Lock()
		c.endIdleLocked(c.linger)
		c.mu.Unlock()
	}
}

// callRoll finds out which brokers answer, so that pages don't wait for the others.
func (s *session) callRoll() error {
	_, err := s.rollCalls.get(s.console.refresh/2, func() (struct{}, error) {
		ctx, cancel := context.WithTimeout(s.ctx, loadTimeout)
		defer cancel()
		return struct{}{}, s.client.CallRoll(ctx)
	})
	return err
}

// cached is a result that concurrent requests share.
type cached[T any] struct {
	mu    sync.Mutex
	value T
	err   error
	until time.Time
}

// get returns the last result of load if it is younger than age, and otherwise a new one.
func (c *cached[T]) get(age time.Duration, load func() (T, error)) (T, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if time.Now().After(c.until) {
		c.value, c.err = load()
		c.until = time.Now().Add(age)
	}
	return c.value, c.err
}

func (c *cached[T]) forget() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.until = time.Time{}
}
