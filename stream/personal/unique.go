package personal

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/entityinfo"
)

// Unique is a sealed value that can be compared between people, for example to keep email addresses unique with eventsource.NewClaims.
type Unique[T any] struct {
	Data Data[T] `json:"data"`
	// Key is the same for equal values, even if they belong to different people. It is random and reveals nothing else
	// about the value, so it is safe to use as a record key.
	Key string `json:"key"`
}

// SealUnique encrypts a value like [Vault.Seal], and also returns a [Unique.Key] for it. Values are compared by their
// JSON, so normalize them first.
//
// The vault remembers the value's key until everyone who sealed the value has been erased. After that, unlike with a
// hash, not even the vault's owner can check a guessed value against the key. Sealing the value again later produces
// a new key.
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

// KeyOf returns a value's [Unique.Key], or "" if it has none. It never creates a key. Use it for lookups, such as
// finding an account by email address at login.
func (v *Vault) KeyOf[T any](ctx context.Context, value T) (string, error) {
	hash, err := v.hashAndSync(ctx, &value)
	if err != nil {
		return "", err
	}
	key, _ := v.keys.keyOf(hash)
	return key, nil
}

// Sealing a unique value writes a record for the person, which is removed when the person is erased:
//
//	unique/<random id>/<person>   the value's hash and key; or "void"; and later a tombstone
//
// A value's key comes from its first record that is neither void nor erased. Later records normally repeat that key.
// But two processes can seal a new value concurrently, and write different keys. The second key must never take over
// while anyone relies on the first, even if the first record's person is erased. So a record's key is handed out only
// if no earlier record for the value has a different key. Once true, this condition stays true, because earlier
// records can only disappear.
//
// A writer that loses the race retries. It first voids all records that disagree with the winner, since their writers
// may have crashed. Tombstones wouldn't work here, because a vault that is disconnected for a long time can miss them.
const voidValue = "void"

type valueHash [sha256.Size]byte

// use records that a person has sealed a unique value.
type use struct {
	name, key string
	hash      valueHash
	// lost is set if this record is void, or if an earlier record for the value had a different key. returned is set once
	// this vault has handed out the key.
	lost, returned bool
}

// hashAndSync hashes a value's JSON, and catches up with the topic. value must be a pointer, so that pointer-receiver
// marshal methods are used.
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

// useKey returns a value's unique key. It first makes sure that the topic has a record that preserves the key until
// the person is erased.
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
		name = entityinfo.KeyOfSecret(entityinfo.VaultUnique, rand.Text(), person)
		if err := v.topic.Append(ctx, append(records, newUseRecord(name, hash, key))...); err != nil {
			return "", fmt.Errorf("personal: store the key of a value: %w", err)
		}
	}
}

func newUseRecord(name string, hash valueHash, key string) plan.Record {
	return plan.Record{Key: []byte(name), Value: append(hash[:], key...), Headers: []plan.Header{{Key: entityinfo.HeaderSecret}}}
}

// keyOf returns a value's unique key, or "" if it has none. It also returns the records to write in order to void any
// conflicting keys.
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

// handOut returns the unique key for a person's value, or "" if no key is safe to use yet. It only trusts the named
// record, which this vault has just written, and records it has handed out before. Any other record may have lost a
// race to a record that was compacted away before this vault was opened.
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
	id := entityinfo.OwnerOfSecret(name)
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
		k.uses[id] = append(k.uses[id], &use{name: name, lost: true}) // erasure must still delete the record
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
