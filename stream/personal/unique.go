package personal

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/leatlog/leat/internal/engine/entityinfo"
	"github.com/leatlog/leat/internal/engine/plan"
)

// Unique is a sealed value that can be compared between people, for example to keep email addresses unique with eventsource.NewClaims.
type Unique[T any] struct {
	Data Data[T] `json:"data"`
	// Key is the same for equal values, also of different people. It is random, so it reveals nothing else, and can be the key of a record.
	Key string `json:"key"`
}

// SealUnique is [Vault.Seal] for a value that also needs a [Unique.Key]. Values are equal if their JSON is, so normalize them first.
//
// The vault remembers which key belongs to the value until all people who have sealed it are erased. From then on, not even the owner of the vault
// can test a guess, as is possible with a hash. If the value is sealed again later, it gets another key.
func (v *Vault) SealUnique[T any](ctx context.Context, person string, value T) (u Unique[T], err error) {
	u.Data, err = v.Seal(ctx, person, value)
	if err == nil {
		u.Key, err = v.useKey(ctx, person, &value)
	}
	if err != nil {
		return Unique[T]{}, err
	}
	return u, nil
}

// KeyOf returns the [Unique.Key] of a value, or "" if it has none. It stores nothing. Use it to look a value up, as for a login.
func (v *Vault) KeyOf[T any](ctx context.Context, value T) (string, error) {
	hash, err := v.hashAndSync(ctx, &value)
	if err != nil {
		return "", err
	}
	key, _ := v.keys.keyOf(hash)
	return key, nil
}

// Each person who seals a unique value writes a record, which the erasure of that person removes:
//
//	unique/<random id>/<person>   the hash of the value and its key; or "void"; and later a tombstone
//
// The key of a value is that of its first record that is neither void nor erased, and later records repeat it. But two processes can meet a new
// value at the same time, and write different keys. The second one must never become the key while somebody relies on the first, not even when the
// person of the first record is erased. So a key is handed out only if no earlier record of the value had another one when its own record was
// applied. That stays true, because earlier records can only disappear.
//
// A writer whose record has lost tries again. It first makes all records void that differ from the first one, because their writers may have died. A
// tombstone would not do, since a vault that was cut off for long can miss it.
const (
	uniquePrefix = "unique/"
	voidValue    = "void"
)

type valueHash [sha256.Size]byte

// use is a record for a unique value.
type use struct {
	name, key string
	hash      valueHash
	// lost is set if an earlier record had another key, or if this one is void. returned is set once this vault has handed the key out.
	lost, returned bool
}

// hashAndSync gets a pointer to the value, because JSON otherwise ignores methods with a pointer receiver.
func (v *Vault) hashAndSync(ctx context.Context, value any) (valueHash, error) {
	plain, err := json.Marshal(value)
	if err == nil {
		err = v.topic.Sync(ctx)
	}
	if err != nil {
		return valueHash{}, fmt.Errorf("personal: look for the key of a value: %w", err)
	}
	return sha256.Sum256(plain), nil
}

// useKey returns the key of a value, once the topic has a record which keeps it for as long as the person is not erased.
func (v *Vault) useKey(ctx context.Context, person string, value any) (string, error) {
	hash, err := v.hashAndSync(ctx, value)
	if err != nil {
		return "", err
	}
	for name := ""; ; {
		if key := v.keys.handOut(person, hash, name); key != "" {
			return key, nil
		}
		if _, err := v.keys.of(person); err != nil {
			return "", err
		}
		key, records := v.keys.keyOf(hash)
		if key == "" {
			key = rand.Text()
		}
		name = uniquePrefix + rand.Text() + "/" + person
		if err := v.topic.Append(ctx, append(records, newUseRecord(name, hash, key))...); err != nil {
			return "", fmt.Errorf("personal: store the key of a value: %w", err)
		}
	}
}

func newUseRecord(name string, hash valueHash, key string) plan.Record {
	return plan.Record{Key: []byte(name), Value: append(hash[:], key...), Headers: []plan.Header{{Key: entityinfo.HeaderSecret}}}
}

// keyOf returns the key of a value or "", and the records that make those with another key void.
func (k *keys) keyOf(hash valueHash) (key string, voids []plan.Record) {
	k.mu.RLock()
	defer k.mu.RUnlock()
	for _, u := range k.values[hash] {
		key = k.values[hash][0].key
		if u.key != key {
			voids = append(voids, plan.Record{Key: []byte(u.name), Value: []byte(voidValue)})
		}
	}
	return key, voids
}

// handOut returns the key in the record that this vault has just written under a name, or one that it has returned before. The result is "" if
// there is none. Only the writer knows for sure that a record has not lost: compaction may have removed the winner before another vault was opened.
func (k *keys) handOut(person string, hash valueHash, name string) string {
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, u := range k.uses[person] {
		holdsValue := u.hash == hash && !u.lost
		if holdsValue && (u.returned || u.name == name) {
			u.returned = true
			return u.key
		}
	}
	return ""
}

// applyUse applies a record for a unique value. The caller holds the lock.
func (k *keys) applyUse(name string, value []byte) error {
	_, id, _ := strings.Cut(strings.TrimPrefix(name, uniquePrefix), "/")
	void := string(value) == voidValue
	if id == "" || (!void && len(value) <= sha256.Size) {
		return errForeign
	}
	if p := k.people[id]; p != nil && p.erased {
		k.discard(name)
		return nil
	}
	switch i := slices.IndexFunc(k.uses[id], func(u *use) bool { return u.name == name }); {
	case i >= 0 && void:
		k.dropUse(k.uses[id][i])
	case void:
		k.uses[id] = append(k.uses[id], &use{name: name, lost: true}) // for its tombstone
	case i < 0:
		u := &use{name: name, hash: valueHash(value), key: string(value[sha256.Size:])}
		u.lost = slices.ContainsFunc(k.values[u.hash], func(earlier *use) bool { return earlier.key != u.key })
		k.uses[id] = append(k.uses[id], u)
		k.values[u.hash] = append(k.values[u.hash], u)
	}
	return nil
}

// eraseUses forgets the unique values of a person. The caller holds the lock.
func (k *keys) eraseUses(person string) {
	for _, u := range k.uses[person] {
		k.discard(u.name)
		k.dropUse(u)
	}
	delete(k.uses, person)
}

func (k *keys) dropUse(u *use) {
	k.values[u.hash] = slices.DeleteFunc(k.values[u.hash], func(other *use) bool { return other == u })
	if len(k.values[u.hash]) == 0 {
		delete(k.values, u.hash)
	}
	*u = use{name: u.name, lost: true}
}
