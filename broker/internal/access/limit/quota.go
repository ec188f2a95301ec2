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
	// maxBuckets bounds the memory, because clients can invent client ids.
	maxBuckets = 50_000
	// sharedBuckets is the number of additional buckets for clients that find no room. All client ids
	// of a user then share one, so that a flood of them does not lift the quota.
	sharedBuckets = 4096
	// maxDelay is the longest time that a response can express.
	maxDelay = math.MaxInt32 * time.Millisecond
	// maxConnectionDelay is how long a new connection may wait before it is closed instead (KIP-612).
	maxConnectionDelay = time.Second
	// maxRequestDelay is the longest delay for request_percentage, as in Kafka. It also applies to heartbeats, and a
	// longer one would end the sessions of consumers.
	maxRequestDelay = time.Second
)

// MeterConfig configures a [Meter]. All fields are required.
type MeterConfig struct {
	Quotas func() *metadata.Quotas
	Now    func() time.Time
	// Burst is how long unused quota accumulates, by its kind.
	Burst [metadata.QuotaKinds]time.Duration
	// Throttled is called when clients exceed their quota. It must not block.
	Throttled func(kind metadata.QuotaKind, clients metadata.QuotaEntity, delay time.Duration)
}

// Meter measures how much of their quotas clients use on this broker.
//
// The clients that share a quota have a token bucket. It fills at the rate of the quota, up to a
// burst. A request may take more than the bucket has. The client then waits until this debt is paid.
//
// It is safe for concurrent use. A nil Meter limits nothing.
type Meter struct {
	cfg  MeterConfig
	seed maphash.Seed

	mu      sync.Mutex
	buckets map[uint64]*bucket // by a hash, because names can be long
	swept   time.Time
}

type bucket struct {
	used float64 // tokens that were missing at the time at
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

// Account returns the quota of a client, and whether it has one. As in Kafka, the clients that have
// the same names in the parts of the entity of the quota share it.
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

// Use takes an amount, or gives it back if it is negative. It returns the new [Account.Delay]. The amount of
// request_percentage is in microseconds.
func (a Account) Use(amount int) time.Duration {
	m := a.meter
	m.mu.Lock()
	now := m.cfg.Now()
	b := m.bucket(a.key, now)
	*b = bucket{used: max(0, b.usedAt(now)+float64(amount)), rate: a.rate, at: now}
	longest := maxDelay
	if a.key.kind == metadata.RequestQuota {
		// The measured time includes stalls of the disk, for which a client must not pay for hours.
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

// bucket finds or creates a bucket. It forgets only full ones, so that no debt is lost.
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
