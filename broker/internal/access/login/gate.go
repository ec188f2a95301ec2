package login

import (
	"context"
	"errors"
	"math"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/leatlog/leat/internal/pause"
	"github.com/leatlog/leat/internal/wake"
)

// Errors returned when a gate aborts a login.
var (
	ErrCrowded = errors.New("too many connections are waiting to log in: see login.max.connections")
	ErrTimeout = errors.New("the login took too long: see login.timeout.ms and login.max.cpu.percent")
	ErrTooMuch = errors.New("the client sent too much data before logging in: see sasl.server.max.receive.size")
)

const (
	// burst is how much CPU time logins may use at once after a quiet period. It also caps their debt, because the gate
	// measures wall time, and would otherwise charge logins for a long process pause.
	burst = 100 * time.Millisecond
	// longestWork is how long a login may hold a worker slot. After that it is presumed blocked, and the next login
	// proceeds.
	longestWork = 20 * time.Millisecond
	// patience is how long a login is safe from eviction by another login from the same host. Time spent waiting in
	// [Ticket.Work] doesn't count, or under heavy load every login would be evicted before it finished.
	patience = 2 * time.Second
)

// Gate limits the number of concurrent logins, their duration and their CPU time. Login slots and CPU time are shared
// equally among hosts, so a flood from one host can't lock out the others. A Gate is safe for concurrent use.
type Gate struct {
	lock   chan struct{} // held while waiting for CPU time
	vacant chan struct{} // wakes one Await call when a slot is freed

	mu     sync.Mutex
	limits *gateLimits // for new logins
	hosts  map[netip.Prefix]*host
	count  int
	paid   time.Time // when the CPU debt so far will be paid off
}

type gateLimits struct {
	places  int
	timeout time.Duration
	cores   float64
	workers chan struct{} // held during work, so that logins never occupy all CPUs at once
}

type host struct {
	lock    chan struct{} // held while waiting for the gate's lock
	tickets []*Ticket     // oldest first
}

// NewGate returns a gate for a number of concurrent logins. Together they use at most cores seconds of
// CPU time per second.
func NewGate(places int, timeout time.Duration, cores float64) *Gate {
	g := &Gate{lock: make(chan struct{}, 1), vacant: make(chan struct{}), hosts: map[netip.Prefix]*host{}}
	g.SetLimits(places, timeout, cores)
	return g
}

// SetLimits replaces the limits passed to [NewGate]. The change only affects new logins.
func (g *Gate) SetLimits(places int, timeout time.Duration, cores float64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.limits = &gateLimits{places, timeout, cores, make(chan struct{}, int(math.Ceil(cores)))}
}

// Ticket represents one login's slot in a [Gate]. It is not safe for concurrent use.
type Ticket struct {
	// Context is canceled when the login must be aborted. context.Cause returns the reason.
	Context context.Context

	gate    *Gate
	limits  *gateLimits
	network netip.Prefix
	host    *host
	entered time.Time
	working time.Time   // when the current stretch of CPU work began; zero while paused
	release *time.Timer // frees the worker; nil before the first Work
	cancel  context.CancelCauseFunc
	timer   *time.Timer

	// Guarded by gate.mu.
	queued bool          // Work is currently waiting
	waited time.Duration // total wait in earlier calls to Work
}

// networkOf returns the address range that counts as one host. For IPv6 that is a /64, because a host can choose the
// last 64 bits of its address.
func networkOf(client net.Addr) netip.Prefix {
	address, _ := netip.ParseAddrPort(client.String())
	ip := address.Addr().Unmap()
	network, _ := ip.Prefix(min(ip.BitLen(), 64))
	return network
}

// Enter reserves a login slot, or returns [ErrCrowded]. The caller must release the slot with [Ticket.Leave].
func (g *Gate) Enter(ctx context.Context, client net.Addr) (*Ticket, error) {
	network := networkOf(client)
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.count >= g.limits.places && !g.evictFor(network) {
		return nil, ErrCrowded
	}
	h := g.hosts[network]
	if h == nil {
		h = &host{lock: make(chan struct{}, 1)}
		g.hosts[network] = h
	}
	t := &Ticket{gate: g, limits: g.limits, network: network, host: h, entered: time.Now()}
	t.Context, t.cancel = context.WithCancelCause(ctx)
	t.timer = time.AfterFunc(g.limits.timeout, func() { t.cancel(ErrTimeout) })
	h.tickets = append(h.tickets, t)
	g.count++
	return t, nil
}

// Await reserves a login slot, waiting up to the login timeout for one to become free. Waiting matters after a broker
// restart, when thousands of clients may connect at once.
func (g *Gate) Await(ctx context.Context, client net.Addr) (*Ticket, error) {
	g.mu.Lock()
	deadline := time.Now().Add(g.limits.timeout)
	g.mu.Unlock()
	for {
		t, err := g.Enter(ctx, client)
		if err == nil || !time.Now().Before(deadline) {
			return t, err
		}
		select {
		case <-g.vacant:
		case <-time.After(min(patience, time.Until(deadline))): // a stalled login may have become evictable
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
	}
}

// evictFor tries to free a slot by aborting the busiest host's oldest login, and reports whether it succeeded. A
// recent login is only evicted if that evens out the hosts' shares. Otherwise legitimate clients that connect at the
// same time would evict each other.
func (g *Gate) evictFor(network netip.Prefix) bool {
	var most, own []*Ticket
	for n, h := range g.hosts {
		if len(h.tickets) > len(most) || (len(h.tickets) == len(most) && h.tickets[0].entered.Before(most[0].entered)) {
			most = h.tickets
		}
		if n == network {
			own = h.tickets
		}
	}
	if len(most) <= len(own)+1 && (most[0].queued || time.Since(most[0].entered)-most[0].waited < patience) {
		return false
	}
	most[0].cancel(ErrCrowded)
	g.remove(most[0])
	return true
}

func (g *Gate) remove(t *Ticket) {
	if n := slices.Index(t.host.tickets, t); n >= 0 {
		g.count--
		t.host.tickets = slices.Delete(t.host.tickets, n, n+1)
		if len(t.host.tickets) == 0 {
			delete(g.hosts, t.network)
		}
	}
}

// Pending returns the number of logins in progress.
func (g *Gate) Pending() int {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.count
}

// Work waits until the login may use the CPU. The login is then charged for the time until the next call to Pause,
// Leave or Work.
func (t *Ticket) Work() error {
	t.Pause()
	defer t.dequeue(t.enqueue())
	if err := t.take(t.host.lock); err != nil {
		return err
	}
	defer func() { <-t.host.lock }()
	if err := t.take(t.gate.lock); err != nil {
		return err
	}
	defer func() { <-t.gate.lock }()
	t.limits.workers <- struct{}{} // blocks for at most longestWork
	t.gate.mu.Lock()
	wait := time.Until(t.gate.paid)
	t.gate.mu.Unlock()
	if err := Sleep(t.Context, wait); err != nil {
		<-t.limits.workers
		return err
	}
	t.working = time.Now()
	t.release = time.AfterFunc(longestWork, func() { <-t.limits.workers })
	return nil
}

func (t *Ticket) take(lock chan<- struct{}) error {
	select {
	case lock <- struct{}{}:
		return nil
	case <-t.Context.Done():
		return context.Cause(t.Context)
	}
}

func (t *Ticket) enqueue() time.Time {
	t.gate.mu.Lock()
	defer t.gate.mu.Unlock()
	t.queued = true
	return time.Now()
}

func (t *Ticket) dequeue(since time.Time) {
	t.gate.mu.Lock()
	defer t.gate.mu.Unlock()
	t.queued = false
	t.waited += time.Since(since)
}

// Pause stops charging the login for CPU time. Call it before blocking.
func (t *Ticket) Pause() {
	if t.working.IsZero() {
		return
	}
	g := t.gate
	now := time.Now()
	cost := time.Duration(float64(now.Sub(t.working)) / t.limits.cores)
	limit := time.Duration(float64(burst) / t.limits.cores)
	t.working = time.Time{}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.paid = now.Add(min(max(g.paid.Sub(now), -limit)+cost, limit))
	if t.release != nil && t.release.Stop() {
		<-t.limits.workers
	}
}

// Leave releases the slot. Further calls have no effect.
func (t *Ticket) Leave() {
	t.Pause()
	t.timer.Stop()
	t.cancel(nil)
	t.gate.mu.Lock()
	defer t.gate.mu.Unlock()
	t.gate.remove(t)
	if t.gate.count < t.gate.limits.places {
		wake.Up(t.gate.vacant)
	}
}

// Sleep waits for d. If ctx ends first, it returns the cause.
func Sleep(ctx context.Context, d time.Duration) error {
	if d > 0 {
		pause.For(ctx, d)
	}
	return context.Cause(ctx)
}
