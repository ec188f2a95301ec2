package personal

import (
	"encoding/json"
	"os"
	"testing"

	"github.com/leatlog/leat/internal/plan"
)

// The file has the topic of a vault in which release 5b39a483 has sealed two names, and then erased the second person.
func TestOldVaultOpens(t *testing.T) {
	text, err := os.ReadFile("testdata/vault-5b39a483.json")
	must(t, err)
	var old struct {
		Ada, Bob Data[string]
		Records  []struct{ Key, Value []byte }
	}
	must(t, json.Unmarshal(text, &old))
	config := inMemory(t)
	writer := open(t, config)
	for _, r := range old.Records {
		must(t, writer.topic.Append(t.Context(), plan.Record{Key: r.Key, Value: r.Value}))
	}
	v := open(t, config)
	expect(t, v, old.Ada, "Ada", nil)
	expect(t, v, old.Bob, "", ErrErased)
}
