package personal

import (
	"crypto/rand"
	"errors"
	"slices"
	"strings"
	"sync"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/entityinfo"
	"github.com/leatlog/leat/internal/wake"
)

// A vault's topic contains three kinds of records, in addition to the records described in unique.go:
//
//	record key                value
//	key/<random id>/<person>  the secret, and later a tombstone
//	erased/<person>           true
//	heartbeat/<app>           true
//
// Two processes can create a key for the same person concurrently, and Kafka has no conditional write. So each
// process writes its key, reads the topic to the end, and uses whichever key came first. The random ID keeps
// compaction from replacing the winning key with the losing key.
//
// The "erased" record is authoritative and permanent. It invalidates all of the person's keys, even a key that a
// concurrent Seal writes later. Tombstones only remove the secrets from disk, and every vault writes any tombstones
// that are missing. An interrupted Erase is therefore completed, and a reader that misses a tombstone still forgets
// the key.
//
// A single record per person, deleted by a tombstone, wouldn't be enough. An erased person would look like a person
// whose key was lost, and a late retry would create a new key and store the data again.

func newKeyRecord(person string) plan.Record {
	var s secret
	rand.Read(s[:])
	return keyRecord(entityinfo.KeyOfSecret(entityinfo.VaultKey, rand.Text(), person), s)
}

func keyRecord(name string, s secret) plan.Record {
	return plan.Record{Key: []byte(name), Value: s[:], Headers: []plan.Header{{Key: entityinfo.HeaderSecret}}}
}

// flagRecord returns a marker record with the given key and a placeholder value.
func flagRecord(key string) plan.Record { return plan.Record{Key: []byte(key), Value: []byte("true")} }

// keys is the in-memory view of a vault's topic. It is safe for concurrent use.
type keys struct {
	// found is signaled when an entry is added to leftovers.
	found chan struct{}

	mu     sync.RWMutex
	people map[string]*person
	// leftovers holds the record keys that belong to erased people and still need a tombstone.
	leftovers map[string]bool
	// uses indexes the unique-value records by person. values indexes the live records by value hash, in topic order.
	uses   map[string][]*use
	values map[valueHash][]*use
}

type person struct {
	erased  bool
	secret  secret   // from the person's first key record; zero once erased
	records []string // the record keys to delete on erasure
}

func newKeys() *keys {
	return &keys{
		found: make(chan struct{}, 1), people: map[string]*person{}, leftovers: map[string]bool{},
		uses: map[string][]*use{}, values: map[valueHash][]*use{},
	}
}

// oldHeartbeat is the key of the heartbeats that release 5b39a483 wrote. Compaction keeps the last one forever.
const oldHeartbeat = "heartbeat"

var errForeign = errors.New("the record was not written by a vault: give the vault a topic of its own")

// apply applies the next record of the topic.
func (k *keys) apply(r *plan.Record) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	name := string(r.Key)
	if id, ok := strings.CutPrefix(name, entityinfo.VaultErased); ok && r.Value != nil {
		p := k.person(id)
		k.discard(p.records...)
		k.eraseUses(id)
		*p = person{erased: true}
		return nil
	}
	if r.Value == nil {
		delete(k.leftovers, name)
		return nil
	}
	if strings.HasPrefix(name, entityinfo.VaultHeartbeat) || name == oldHeartbeat {
		return nil
	}
	if strings.HasPrefix(name, entityinfo.VaultUnique) {
		return k.applyUse(name, r.Value)
	}
	id := entityinfo.OwnerOfSecret(name)
	if !strings.HasPrefix(name, entityinfo.VaultKey) || id == "" || len(r.Value) != secretSize {
		return errForeign
	}
	switch p := k.person(id); {
	case p.erased:
		k.discard(name)
	case len(p.records) == 0:
		p.secret = secret(r.Value)
		p.records = []string{name}
	case !slices.Contains(p.records, name):
		p.records = append(p.records, name)
	}
	return nil
}

func (k *keys) person(id string) *person {
	if k.people[id] == nil {
		k.people[id] = &person{}
	}
	return k.people[id]
}

// discard notes that records need tombstones.
func (k *keys) discard(names ...string) {
	for _, name := range names {
		k.leftovers[name] = true
		wake.Up(k.found)
	}
}

// of returns the secret of a person, [ErrErased] or [ErrNoKey].
func (k *keys) of(id string) (secret, error) {
	k.mu.RLock()
	defer k.mu.RUnlock()
	switch p := k.people[id]; {
	case p == nil:
		return secret{}, ErrNoKey
	case p.erased:
		return secret{}, ErrErased
	default:
		return p.secret, nil
	}
}

// tombstones returns the tombstones still needed to remove erased people's records from the topic.
func (k *keys) tombstones() (records []plan.Record) {
	k.mu.RLock()
	defer k.mu.RUnlock()
	for name := range k.leftovers {
		records = append(records, plan.Record{Key: []byte(name)})
	}
	return records
}

// forget overwrites all secrets.
func (k *keys) forget() {
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, p := range k.people {
		*p = person{}
	}
	clear(k.people)
	clear(k.uses)
	clear(k.values)
}
