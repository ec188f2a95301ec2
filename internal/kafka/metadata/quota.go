package metadata

import (
	"cmp"
	"errors"
	"fmt"
	"iter"
	"math"
	"net/netip"
	"slices"
	"strings"
)

// QuotaKind is what a quota limits.
type QuotaKind int8

const (
	ProduceQuota    QuotaKind = iota // bytes per second (KIP-13)
	FetchQuota                       // bytes per second (KIP-13)
	MutationQuota                    // created and deleted partitions per second (KIP-599)
	ConnectionQuota                  // new connections per second (KIP-612)
	RequestQuota                     // percent of one CPU for handling requests (KIP-124)
	QuotaKinds                       // the number of kinds
)

var quotaKeys = [QuotaKinds]string{"producer_byte_rate", "consumer_byte_rate", "controller_mutation_rate", "connection_creation_rate", "request_percentage"}

// String returns the name of the quota in Kafka.
func (k QuotaKind) String() string { return quotaKeys[k] }

// The component types of a [QuotaEntity].
const (
	UserEntity     = "user"
	ClientIDEntity = "client-id"
	IPEntity       = "ip"
)

// QuotaEntity identifies the clients that a quota applies to (KIP-546): a user, a client ID, both, or an IP address.
type QuotaEntity struct {
	User     QuotaName `json:"user,omitzero"`
	ClientID QuotaName `json:"client_id,omitzero"`
	IP       QuotaName `json:"ip,omitzero"`
}

// QuotaName is a part of a [QuotaEntity]. The zero value means that the entity has no such part.
type QuotaName struct {
	Name    string `json:"name,omitempty"`
	Default bool   `json:"default,omitempty"` // matches every name that has no quota of its own
}

// IsZero reports whether the entity lacks this part.
func (n QuotaName) IsZero() bool { return n == QuotaName{} }

// Part returns the entity's component of the given type, or nil if the type is unknown.
func (e *QuotaEntity) Part(kind string) *QuotaName {
	switch kind {
	case UserEntity:
		return &e.User
	case ClientIDEntity:
		return &e.ClientID
	case IPEntity:
		return &e.IP
	}
	return nil
}

// Add sets one component of the entity. As in the Kafka protocol, a nil name means the default.
func (e *QuotaEntity) Add(kind string, name *string) error {
	part := e.Part(kind)
	switch {
	case part == nil:
		return fmt.Errorf("unknown entity type %.100q: use user, client-id or ip", kind)
	case !part.IsZero():
		return fmt.Errorf("the entity type %s appears twice", kind)
	case name == nil:
		part.Default = true
	case kind == IPEntity:
		address, err := netip.ParseAddr(*name)
		if err != nil {
			return fmt.Errorf("invalid IP address %.100q", *name)
		}
		part.Name = address.Unmap().WithZone("").String()
	default:
		if err := validateText(kind, *name); err != nil {
			return err
		}
		part.Name = *name
	}
	if !e.IP.IsZero() && *e != (QuotaEntity{IP: e.IP}) {
		return errors.New("an IP address cannot be combined with a user or a client id")
	}
	return nil
}

// Parts yields each component's type and name. A nil name means the default.
func (e *QuotaEntity) Parts(yield func(kind string, name *string) bool) {
	for _, kind := range [...]string{UserEntity, ClientIDEntity, IPEntity} {
		part := e.Part(kind)
		if part.Default && !yield(kind, nil) {
			return
		}
		if part.Name != "" && !yield(kind, new(part.Name)) {
			return
		}
	}
}

// String returns a text such as "user=alice client-id=<default>".
func (e QuotaEntity) String() string {
	var parts []string
	for kind, name := range e.Parts {
		parts = append(parts, kind+"="+*cmp.Or(name, new("<default>")))
	}
	return strings.Join(parts, " ")
}

// TextBytes returns the length of all names in the entity.
func (e *QuotaEntity) TextBytes() int {
	return len(e.User.Name) + len(e.ClientID.Name) + len(e.IP.Name)
}

// Rates holds an entity's quotas, indexed by [QuotaKind]. Zero means no quota.
type Rates [QuotaKinds]float64

// Quotas is an immutable set of quotas.
type Quotas struct {
	entities  *shards[QuotaEntity, Rates]
	counts    [QuotaKinds]int
	textBytes int
}

// Quotas returns the quotas of the cluster.
func (i *Image) Quotas() *Quotas { return &i.quotas }

// Size returns the number of entities and the sum of their [QuotaEntity.TextBytes].
func (q *Quotas) Size() (count, textBytes int) { return q.entities.count, q.textBytes }

// Has reports whether any quota of the given kind exists.
func (q *Quotas) Has(kind QuotaKind) bool { return q.counts[kind] > 0 }

// Of returns the quotas that were set for exactly this entity.
func (q *Quotas) Of(e QuotaEntity) Rates {
	rates, _ := q.entities.get(e)
	return rates
}

// All returns all entities with their quotas, in no particular order.
func (q *Quotas) All() iter.Seq2[QuotaEntity, Rates] { return q.entities.all }

// ForClient returns the most specific quota that applies to a client, and the entity it is set on. It uses Kafka's
// order of precedence (KIP-55). The rate is 0 if no quota applies.
func (q *Quotas) ForClient(kind QuotaKind, user, clientID string) (float64, QuotaEntity) {
	for i, u := range [...]QuotaName{{Name: user}, {Default: true}, {}} {
		for j, c := range [...]QuotaName{{Name: clientID}, {Default: true}, {}} {
			emptyName := (i == 0 && user == "") || (j == 0 && clientID == "")
			if emptyName {
				continue // an empty name would look like a missing part
			}
			e := QuotaEntity{User: u, ClientID: c}
			if rate := q.Of(e)[kind]; rate > 0 {
				return rate, e
			}
		}
	}
	return 0, QuotaEntity{}
}

// ForIP returns the quota for new connections from an address, 0 if there is none.
func (q *Quotas) ForIP(address string) float64 {
	return cmp.Or(q.Of(QuotaEntity{IP: QuotaName{Name: address}}), q.Of(QuotaEntity{IP: QuotaName{Default: true}}))[ConnectionQuota]
}

// appendChanges appends the changes that create the quotas, in a fixed order.
func (q *Quotas) appendChanges(changes []Change) []Change {
	compare := func(a, b QuotaName) int {
		switch {
		case a.Default == b.Default:
			return strings.Compare(a.Name, b.Name)
		case a.Default:
			return -1
		}
		return 1
	}
	entities := slices.SortedFunc(q.entities.keys, func(a, b QuotaEntity) int {
		return cmp.Or(compare(a.User, b.User), compare(a.ClientID, b.ClientID), compare(a.IP, b.IP))
	})
	for _, e := range entities {
		for kind, rate := range q.Of(e) {
			if rate > 0 {
				changes = append(changes, &QuotaChange{QuotaEntity: e, Key: quotaKeys[kind], Value: &rate})
			}
		}
	}
	return changes
}

// QuotaChange sets a quota, or removes it if Value is nil.
type QuotaChange struct {
	typed
	QuotaEntity
	Key   string   `json:"key"`
	Value *float64 `json:"value"`
}

func (*QuotaChange) kind() string { return "quota" }

// Validate returns the kind of the quota, or an error if the key or the value is invalid.
func (c *QuotaChange) Validate() (QuotaKind, error) {
	kind := QuotaKind(slices.Index(quotaKeys[:], c.Key))
	needsInteger := kind != MutationQuota && kind != RequestQuota
	switch {
	case c.QuotaEntity == QuotaEntity{}:
		return 0, errors.New("the entity is empty: name a user, a client id or an IP address")
	case !c.IP.IsZero() && kind != ConnectionQuota:
		return 0, fmt.Errorf("unsupported quota %.100q for an IP address: use %s", c.Key, ConnectionQuota)
	case c.IP.IsZero() && (kind < 0 || kind == ConnectionQuota):
		return 0, fmt.Errorf("unsupported quota %.100q for users and client ids: use %s, %s, %s or %s", c.Key, ProduceQuota, FetchQuota, RequestQuota, MutationQuota)
	case c.Value == nil:
	case !(*c.Value > 0) || math.IsInf(*c.Value, 0):
		return 0, fmt.Errorf("invalid %s %v: use a number above 0", kind, *c.Value)
	case needsInteger && (*c.Value != math.Trunc(*c.Value) || *c.Value > math.MaxInt64):
		return 0, fmt.Errorf("invalid %s %v: use an integer of at most 64 bits", kind, *c.Value)
	}
	return kind, nil
}

func (c *QuotaChange) apply(a *applier) error {
	kind, err := c.Validate()
	if err != nil {
		return fmt.Errorf("%w: %w", ErrInconsistent, err)
	}
	q := &a.next.quotas
	rates := q.Of(c.QuotaEntity)
	before := q.entities.count
	if rates[kind] > 0 {
		rates[kind] = 0
		q.counts[kind]--
	}
	if c.Value != nil {
		rates[kind] = *c.Value
		q.counts[kind]++
	}
	if rates == (Rates{}) {
		a.quotas.remove(c.QuotaEntity)
	} else {
		a.quotas.set(c.QuotaEntity, rates)
	}
	q.textBytes += (q.entities.count - before) * c.TextBytes()
	return nil
}
