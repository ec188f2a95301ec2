package handler

import (
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/leatlog/leat/internal/kafka/wire"
)

const (
	// fullClients is the number of clients at their limit that a broker has room for.
	fullClients = 20
	// recountPause is the shortest time between two recounts of a client. A request has as long to
	// create what it was charged for.
	recountPause = 5 * time.Second
	// sweepPause is the time between two recounts of all clients, which forget those that have left.
	sweepPause = 10 * time.Minute
)

// ledger limits the state that each client has created and that still exists, such as groups. The
// owners of the state do not report when it expires or moves to another broker. Instead the ledger
// asks them before it refuses a client. It is safe for concurrent use.
type ledger[K comparable] struct {
	setting string
	limit   int64
	size    func(K) int // what exists now, in the unit of limit
	reached func(setting string, client wire.Client)
	refusal *kerr.Error
	total   atomic.Int64

	mu       sync.Mutex
	accounts map[wire.Client]*ledgerAccount[K]
	swept    time.Time
}

type ledgerAccount[K comparable] struct {
	client wire.Client
	users  int // calls that use it; the lock of the ledger guards it

	mu      sync.Mutex
	sum     int64
	charges map[K]charge
	counted time.Time
}

type charge struct {
	amount int32
	recent int32  // the part of amount that may not exist yet
	since  uint32 // Unix time of the first recent charge
}

// settle forgets which part is recent, if that is long ago.
func (c *charge) settle(now time.Time) {
	if seconds := uint32(now.Unix()); seconds-c.since >= uint32(recountPause/time.Second) {
		c.recent, c.since = 0, seconds
	}
}

// newLedger returns nil if limit is 0.
func newLedger[K comparable](setting string, limit int32, size func(K) int, reached func(string, wire.Client)) *ledger[K] {
	if limit == 0 {
		return nil
	}
	// Clients do not retry after POLICY_VIOLATION. A retry could let a later batch overtake the refused one.
	return &ledger[K]{setting: setting, limit: int64(limit), size: size, reached: reached, accounts: map[wire.Client]*ledgerAccount[K]{},
		refusal: wire.Errorf(kerr.PolicyViolation, "%s is reached: reuse ids, or raise the setting", setting)}
}

// charge notes that a client is about to enlarge key by amount, or returns the error that refuses it.
func (l *ledger[K]) charge(client wire.Client, key K, amount int, now time.Time) *kerr.Error {
	n := int64(amount)
	full := func() bool { return l.total.Load()+n > fullClients*l.limit }
	accounts := l.open(client, full(), now)
	defer l.close(accounts)
	for _, other := range accounts[1:] {
		other.mu.Lock()
		l.recount(other, now)
		other.mu.Unlock()
	}
	a := accounts[0]
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.sum+n > l.limit {
		l.recount(a, now)
	}
	if a.sum+n > l.limit || full() {
		l.reached(l.setting, client)
		return l.refusal
	}
	c := a.charges[key]
	c.settle(now)
	c.amount, c.recent = c.amount+int32(n), c.recent+int32(n)
	a.charges[key] = c
	a.sum += n
	l.total.Add(n)
	return nil
}

// open returns the account of a client, followed by all accounts if they must be recounted.
func (l *ledger[K]) open(client wire.Client, full bool, now time.Time) []*ledgerAccount[K] {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.accounts[client] == nil {
		l.accounts[client] = &ledgerAccount[K]{client: client, charges: map[K]charge{}}
	}
	accounts := []*ledgerAccount[K]{l.accounts[client]}
	if since := now.Sub(l.swept).Abs(); since >= sweepPause || full && since >= recountPause {
		l.swept, accounts = now, slices.AppendSeq(accounts, maps.Values(l.accounts))
	}
	for _, a := range accounts {
		a.users++
	}
	return accounts
}

// close reverses open, and removes empty accounts.
func (l *ledger[K]) close(accounts []*ledgerAccount[K]) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, a := range accounts {
		if a.users--; a.users == 0 && a.sum == 0 {
			delete(l.accounts, a.client)
		}
	}
}

// recount lowers the charges to what exists. The caller holds the lock of the account.
func (l *ledger[K]) recount(a *ledgerAccount[K], now time.Time) {
	if now.Sub(a.counted).Abs() < recountPause {
		return
	}
	a.counted = now
	for key, c := range a.charges {
		c.settle(now)
		gone := max(int64(c.amount-c.recent)-int64(l.size(key)), 0)
		a.sum -= gone
		l.total.Add(-gone)
		if c.amount -= int32(gone); c.amount == 0 {
			delete(a.charges, key)
		} else {
			a.charges[key] = c
		}
	}
}
