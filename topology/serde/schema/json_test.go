package schema_test

import (
	"encoding/json"
	"net/netip"
	"testing"
	"time"

	"github.com/leatlog/leat/topology/serde/schema"
)

func TestValuesMatchTheJSONSchemaOfTheirType(t *testing.T) {
	t.Parallel()
	register := schema.Register()
	for want, write := range map[string]func(*registry) (string, error){
		`1 {"V":null}`:                   writes(schema.JSON[holder[map[string]int]](register), false, holder[map[string]int]{}),
		`1 {"V":[null]}`:                 writes(schema.JSON[holder[[]map[string]int]](register), false, holder[[]map[string]int]{make([]map[string]int, 1)}),
		`1 {"V":{"a":null}}`:             writes(schema.JSON[holder[map[string][]int]](register), false, holder[map[string][]int]{map[string][]int{"a": nil}}),
		`1 {"V":{"a":1}}`:                writes(schema.JSON[holder[json.RawMessage]](register), false, holder[json.RawMessage]{[]byte(`{"a":1}`)}),
		`1 {"V":7}`:                      writes(schema.JSON[holder[json.Number]](register), false, holder[json.Number]{"7"}),
		`1 {"V":"::1"}`:                  writes(schema.JSON[holder[netip.Addr]](register), false, holder[netip.Addr]{netip.IPv6Loopback()}),
		`1 {"V":"0001-01-01T00:00:00Z"}`: writes(schema.JSON[holder[time.Time]](register), false, holder[time.Time]{}),
	} {
		if got, err := write(newRegistry(t)); got != want || err != nil {
			t.Errorf("got %s and %v, want %s", got, err, want)
		}
	}
}
