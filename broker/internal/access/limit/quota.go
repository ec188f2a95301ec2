package limit

import (
	"hash/maphash"
	"maps"
	"math"
	"net/netip"
	"strings"
	"sync"
	"time"

	"github.com/leatlog/leat/internal/kafka/metadata"
)

const (
	// maxBuckets bounds memory use, because clients can make up any number of client IDs.
	maxBuckets = 50_000
	// sharedBuckets is the number of overflow buckets, which are used once maxBuckets is reached. All of a user's client
	// IDs share one overflow bucket, so making up IDs doesn't evade the quota.
	sharedBuckets = 4096
	// maxDelay is the longest throttle time that fits in a response.
	maxDelay = math.MaxInt32 * time.Millisecond
	// maxConnectionDelay is how long a new connection may wait before it is closed instead (KIP-612).
	maxConnectionDelay = time.Second
	// maxRequestDelay caps the delay for the request_percentage quota, as in Kafka. Heartbeats are throttled too, so a
	// longer delay could make consumer sessions expire.
	maxRequestDelay = time.Second
)

// MeterConfig configures a [Meter]. All fields are required.
type MeterConfig struct {
	Quotas func() *metadata.Quotas
	Now    func() time.Time
	// Burst is how long unused quota accumulates, for each kind of quota.
	Burst [metadata.QuotaKinds]time.Duration
	// Throttled is called when clients exceed their quota. It must not block.
	Throttled func(kind metadata.QuotaKind, clients metadata.QuotaEntity, delay time.Duration)
}

// Meter tracks clients' quota usage on this broker.
//
// Clients that share a quota share a token bucket, which refills at the quota's rate up to the burst size. A request
// may overdraw the bucket. The client then waits until the debt is paid off.
//
// A Meter is safe for concurrent use. A nil Meter imposes no limits.
type Meter struct {
	cfg  MeterConfig
	seed maphash.Seed

	mu      sync.Mutex
	buckets map[uint64]*bucket // keyed by hash, because names can be long
	swept   time.Time
}

type bucket struct {
	used float64 // tokens used as of the last update
	rate float64
	at   time.Time
}

func (b *bucket) usedAt(now time.Time) float64 {
	return max(0, b.used-b.rate*max(0, now.Sub(b.at).Seconds()))
}

// NewMeter returns a meter whose buckets are all full.
func NewMeter(cfg MeterConfig) *Meter {
	return &Meter{cfg: cfg, seed: maphash.MakeSeed(), buckets: map[uint64]*bucket{}}
}

// Account is the quota that applies to a client.
type Account struct {
	meter *Meter
	key   key
	rate  float64
}

// key identifies a bucket.
type key struct {
	kind    metadata.QuotaKind
	clients metadata.QuotaEntity
}

// Account returns the quota that applies to a client, or false if there is none. As in Kafka, the quota's entity
// determines who shares it. For example, a user quota is shared by all of that user's client IDs.
func (m *Meter) Account(kind metadata.QuotaKind, principal, clientID string) (Account, bool) {
	if m == nil {
		return Account{}, false
	}
	quotas := m.cfg.Quotas()
	if !quotas.Has(kind) {
		return Account{}, false
	}
	_, user, _ := strings.Cut(principal, ":")
	rate, clients := quotas.ForClient(kind, user, clientID)
	if kind == metadata.RequestQuota {
		rate *= 10_000 // from percent to microseconds per second
	}
	if clients.User.Default {
		clients.User = metadata.QuotaName{Name: user}
	}
	if clients.ClientID.Default {
		clients.ClientID = metadata.QuotaName{Name: clientID}
	}
	return Account{m, key{kind: kind, clients: clients}, rate}, rate > 0
}

// Connect counts a new connection. It returns how long the connection must wait, and false if it
// must be closed.
func (m *Meter) Connect(address netip.Addr) (time.Duration, bool) {
	if m == nil || !address.IsValid() || !m.cfg.Quotas().Has(metadata.ConnectionQuota) {
		return 0, true
	}
	ip := metadata.QuotaName{Name: address.String()}
	a := Account{m, key{kind: metadata.ConnectionQuota, clients: metadata.QuotaEntity{IP: ip}}, m.cfg.Quotas().ForIP(ip.Name)}
	if a.rate == 0 {
		return 0, true
	}
	if delay := a.Use(1); delay <= maxConnectionDelay {
		return delay, true
	}
	a.Use(-1)
	return 0, false
}

// Burst returns how much a client can use at once without a delay.
func (a Account) Burst() float64 { return a.rate * a.meter.cfg.Burst[a.key.kind].Seconds() }

// Delay returns the time until the account has no debt.
func (a Account) Delay() time.Duration { return a.Use(0) }

// Use charges amount to the account and returns the new [Account.Delay]. A negative amount is a refund. For
// request_percentage, the amount is in microseconds.
func (a Account) Use(amount int) time.Duration {
	m := a.meter
	m.mu.Lock()
	now := m.cfg.Now()
	b := m.bucket(a.key, now)
	*b = bucket{used: max(0, b.usedAt(now)+float64(amount)), rate: a.rate, at: now}
	longest := maxDelay
	if a.key.kind == metadata.RequestQuota {
		// The measured time includes disk stalls. Cap the debt so that a stall doesn't throttle the client for hours.
		b.used = min(b.used, 2*a.Burst())
		longest = maxRequestDelay
	}
	debt := max(0, b.used-a.Burst())
	m.mu.Unlock()
	delay := time.Duration(math.Ceil(min(debt/a.rate, longest.Seconds())*1000)) * time.Millisecond
	if delay > 0 && amount > 0 {
		m.cfg.Throttled(a.key.kind, a.key.clients, delay)
	}
	return delay
}

// bucket finds or creates the bucket for k. Only full buckets are evicted to make room, so no debt is forgotten.
func (m *Meter) bucket(k key, now time.Time) *bucket {
	id := maphash.Comparable(m.seed, k)
	if b := m.buckets[id]; b != nil {
		return b
	}
	if len(m.buckets) >= maxBuckets && now.Sub(m.swept).Abs() >= time.Second {
		m.swept = now
		maps.DeleteFunc(m.buckets, func(_ uint64, b *bucket) bool { return b.usedAt(now) == 0 })
	}
	if len(m.buckets) >= maxBuckets {
		k.clients.ClientID = metadata.QuotaName{}
		id = maphash.Comparable(m.seed, k)%sharedBuckets*uint64(metadata.QuotaKinds) + uint64(k.kind)
	}
	if m.buckets[id] == nil {
		m.buckets[id] = &bucket{}
	}
	return m.buckets[id]
}
