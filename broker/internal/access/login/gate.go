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
)

// The reasons for which a gate ends a login.
var (
	ErrCrowded = errors.New("too many connections wait for their login: see login.max.connections")
	ErrTimeout = errors.New("the login took too long: see login.timeout.ms and login.max.cpu.percent")
	ErrTooMuch = errors.New("the client sent too much before its login: see sasl.server.max.receive.size")
)

const (
	// burst is the CPU time that logins can use at once after a quiet time. It also limits their debt,
	// because the gate measures elapsed time, which includes pauses of the process.
	burst = 100 * time.Millisecond
	// longestWork is the time after which other logins stop waiting for a worker, which is probably blocked.
	longestWork = 20 * time.Millisecond
	// patience is the time after which a login can lose its place to another one from the same host.
	// Time in [Ticket.Work] does not count. Otherwise a crowd would evict every login before its last step.
	patience = 2 * time.Second
)

// Gate limits the number, the duration and the CPU time of logins. It shares places and CPU time equally
// between hosts, so that a flood from one host does not lock out the others. It is safe for concurrent use.
type Gate struct {
	lock   chan struct{} // held while waiting for CPU time
	vacant chan struct{} // wakes one call of Await when a place becomes free

	mu     sync.Mutex
	limits *gateLimits // for new logins
	hosts  map[netip.Prefix]*host
	count  int
	paid   time.Time // when the CPU time that was used so far is within the limit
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

// SetLimits changes the arguments of [NewGate] for further logins.
func (g *Gate) SetLimits(places int, timeout time.Duration, cores float64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.limits = &gateLimits{places, timeout, cores, make(chan struct{}, int(math.Ceil(cores)))}
}

// Ticket is the place of one login. Its methods are not safe for concurrent use.
type Ticket struct {
	// Context ends when the login must. Its cause says why.
	Context context.Context

	gate    *Gate
	limits  *gateLimits
	network netip.Prefix
	host    *host
	entered time.Time
	working time.Time   // zero during a pause
	release *time.Timer // frees the worker; nil before the first Work
	cancel  context.CancelCauseFunc
	timer   *time.Timer

	// The lock of the gate guards these.
	queued bool          // whether Work waits now
	waited time.Duration // in earlier calls of Work
}

// networkOf returns the addresses that count as one host. An IPv6 host can choose its last 64 bits.
func networkOf(client net.Addr) netip.Prefix {
	address, _ := netip.ParseAddrPort(client.String())
	ip := address.Addr().Unmap()
	network, _ := ip.Prefix(min(ip.BitLen(), 64))
	return network
}

// Enter returns a place, or [ErrCrowded]. The caller must call [Ticket.Leave].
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

// Await is [Gate.Enter], but waits for a place for as long as a login may take. After a restart of the broker, thousands
// of clients can connect at once.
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
		case <-time.After(min(patience, time.Until(deadline))): // a stalled login can lose its place by now
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
	}
}

// evictFor ends the oldest login of the host with the most, and reports whether it did. It spares a
// recent login unless that makes the shares more equal. Otherwise many honest clients that connect at
// once would evict each other.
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

// Work waits until the login may use the CPU. The time until Pause, Leave or the next Work counts as used.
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
	t.limits.workers <- struct{}{} // for at most longestWork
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

// Pause ends the work, before the login waits for something.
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

// Leave frees the place. Further calls have no effect.
func (t *Ticket) Leave() {
	t.Pause()
	t.timer.Stop()
	t.cancel(nil)
	t.gate.mu.Lock()
	defer t.gate.mu.Unlock()
	t.gate.remove(t)
	if t.gate.count < t.gate.limits.places {
		select {
		case t.gate.vacant <- struct{}{}:
		default:
		}
	}
}

// Sleep waits for d. If ctx ends first, it returns the cause.
func Sleep(ctx context.Context, d time.Duration) error {
	if d > 0 {
		select {
		case <-time.After(d):
		case <-ctx.Done():
		}
	}
	return context.Cause(ctx)
}
