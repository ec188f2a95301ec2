package personal

import (
	"crypto/rand"
	"errors"
	"slices"
	"strings"
	"sync"

	"github.com/leatlog/leat/internal/engine/entityinfo"
	"github.com/leatlog/leat/internal/engine/plan"
)

// The topic of a vault has three kinds of records, besides those that unique.go describes:
//
//	key of the record         value
//	key/<random id>/<person>  the secret, and later a tombstone
//	erased/<person>           true
//	heartbeat/<app>           true
//
// Two processes can create a key for a person at the same time, and Kafka has no conditional write. So both write one, read the
// topic up to its end, and use the first. The random id keeps compaction from replacing that with the second, which nobody uses.
//
// The record "erased" decides, and stays for ever. It ends all keys of the person, also one that a concurrent Seal writes
// after it. The tombstones only remove the bytes, and every vault writes those that are missing. So an Erase that is interrupted
// is completed, and a reader that has missed a tombstone still forgets the key.
//
// The rejected design is one record for each person, which a tombstone deletes. An erased person would then look like one whose
// key was lost, and a late retry of a request would create a new key and store the data again.
const (
	keyPrefix    = "key/"
	erasedPrefix = "erased/"
)

func newKeyRecord(person string) plan.Record {
	var s secret
	rand.Read(s[:])
	return plan.Record{Key: []byte(keyPrefix + rand.Text() + "/" + person), Value: s[:], Headers: []plan.Header{{Key: entityinfo.HeaderSecret}}}
}

// flagRecord returns a record of which only the key matters.
func flagRecord(key string) plan.Record { return plan.Record{Key: []byte(key), Value: []byte("true")} }

// keys is the content of the topic. It is safe for concurrent use.
type keys struct {
	// found gets a value when there are new leftovers.
	found chan struct{}

	mu     sync.RWMutex
	people map[string]*person
	// leftovers are the keys of the records of erased people that have no tombstone yet.
	leftovers map[string]bool
	// uses has the records for unique values by their person, and values those that count by their hash, in the order of the topic.
	uses   map[string][]*use
	values map[valueHash][]*use
}

type person struct {
	erased  bool
	secret  secret   // that of the first record, or zero
	records []string // the keys of the records with a secret, unless the person is erased
}

func newKeys() *keys {
	return &keys{
		found: make(chan struct{}, 1), people: map[string]*person{}, leftovers: map[string]bool{},
		uses: map[string][]*use{}, values: map[valueHash][]*use{},
	}
}

var errForeign = errors.New("the record is not one of a vault: give the vault a topic of its own")

// apply applies the next record of the topic.
func (k *keys) apply(r *plan.Record) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	name := string(r.Key)
	if id, ok := strings.CutPrefix(name, erasedPrefix); ok && r.Value != nil {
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
	if strings.HasPrefix(name, entityinfo.VaultHeartbeat) {
		return nil
	}
	if strings.HasPrefix(name, uniquePrefix) {
		return k.applyUse(name, r.Value)
	}
	rest, isKey := strings.CutPrefix(name, keyPrefix)
	_, id, _ := strings.Cut(rest, "/")
	if !isKey || id == "" || len(r.Value) != secretSize {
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
		select {
		case k.found <- struct{}{}:
		default:
		}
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

// tombstones returns the tombstones that are missing.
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
