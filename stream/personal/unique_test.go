package personal

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
)

func uniqueKey(t *testing.T, v *Vault, person, value string) string {
	t.Helper()
	u, err := v.SealUnique(t.Context(), person, value)
	must(t, err)
	expect(t, v, u.Data, value, nil)
	return u.Key
}

func expectKey(t *testing.T, v *Vault, value, want string) {
	t.Helper()
	if got, err := v.KeyOf(t.Context(), value); err != nil || got != want {
		t.Fatalf("%s has the key %q, want %q (%v)", value, got, want, err)
	}
}

func TestKeyOfUniqueValueIsErased(t *testing.T) {
	config := inMemory(t)
	v, other := open(t, config), open(t, config)
	key := uniqueKey(t, v, "c1", "ada@example.org")
	if key != uniqueKey(t, other, "c1", "ada@example.org") || key != uniqueKey(t, other, "c2", "ada@example.org") || key == uniqueKey(t, v, "c1", "x") {
		t.Fatal("keys are not equal exactly for equal values")
	}
	must(t, v.Erase(t.Context(), "c1"))
	expectKey(t, open(t, config), "ada@example.org", key)
	must(t, v.Erase(t.Context(), "c2"))
	expectKey(t, other, "ada@example.org", "")
	if _, err := other.SealUnique(t.Context(), "c2", "ada@example.org"); !errors.Is(err, ErrErased) {
		t.Errorf("a late retry: got %v", err)
	}

	p := client.Partition{Topic: "people"}
	left := map[string]bool{}
	end, err := v.topic.Client.ListOffset(t.Context(), p, client.LatestOffset)
	must(t, err)
	must(t, v.topic.Client.ReadRange(t.Context(), p, 0, end, false, func(r *plan.Record) error {
		left[string(r.Key)] = r.Value != nil
		return nil
	}))
	for name, stays := range left {
		if stays && strings.HasPrefix(name, "unique/") {
			t.Errorf("compaction will keep %s", name)
		}
	}
	if uniqueKey(t, v, "c3", "ada@example.org") == key {
		t.Error("the value has its former key again")
	}
}

// A process has lost the race for a new value and died. Its key must not take over when the winner is erased.
func TestKeyThatHasLostStaysOut(t *testing.T) {
	config := inMemory(t)
	v := open(t, config)
	key := uniqueKey(t, v, "first", "a")
	must(t, v.topic.Append(t.Context(), newUseRecord("unique/1/second", sha256.Sum256([]byte(`"a"`)), "another")))
	if got := uniqueKey(t, v, "third", "a"); got != key {
		t.Fatalf("the third person gets %q, want %q", got, key)
	}
	must(t, v.Erase(t.Context(), "first"))
	expectKey(t, v, "a", key)
	expectKey(t, open(t, config), "a", key)
}

func TestVaultsAgreeOnNewKeys(t *testing.T) {
	config := inMemory(t)
	vaults := []*Vault{open(t, config), open(t, config), open(t, config)}
	var keys [20][3]string
	var wait sync.WaitGroup
	for n := range keys {
		for i, v := range vaults {
			wait.Go(func() {
				u, err := v.SealUnique(t.Context(), fmt.Sprint(n, "-", i), n)
				keys[n][i] = u.Key
				if err != nil {
					t.Error(err)
				}
			})
		}
	}
	wait.Wait()
	for n, got := range keys {
		must(t, vaults[0].Erase(t.Context(), fmt.Sprint(n, "-", n%3)))
		if key, err := vaults[1].KeyOf(t.Context(), n); err != nil || got != [3]string{key, key, key} {
			t.Errorf("value %d has the keys %q, and then %q (%v)", n, got, key, err)
		}
	}
}
