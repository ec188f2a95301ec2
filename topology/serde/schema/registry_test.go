package schema_test

import (
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/twmb/franz-go/pkg/sr"
	"github.com/twmb/franz-go/pkg/sr/srfake"

	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
	"github.com/leatlog/leat/topology/serde/schema"
)

// Without an address every record would fail, and the policy would drop it.
func TestAnAppNeedsTheAddressOfItsRegistry(t *testing.T) {
	t.Parallel()
	top := topology.New(topology.OnError(topology.Skip()))
	top.From(payments).To(topology.NewTopic("out", serde.String, serde.JSON[Payment]()))
	built, err := top.Build()
	must(t, err)
	_, err = stream.New(built, stream.Config{AppID: "shop", Bootstrap: []string{"localhost:9092"}, SchemaRegistry: &serde.Registry{}})
	wantError(t, err, "set schema.registry.url")
}

func TestARecordCanBeFasterThanItsSchema(t *testing.T) {
	t.Parallel()
	r := newRegistry(t)
	data := r.add("s", sr.TypeAvro, avroRecord("C", nameField))(`{"name":"ada"}`)
	var asked atomic.Bool
	r.fake.Intercept(func(w http.ResponseWriter, _ *http.Request) bool {
		first := !asked.Swap(true)
		if first { // a node of the registry that has not heard of the schema yet
			http.Error(w, `{"error_code":40403}`, http.StatusNotFound)
		}
		return first
	})
	if got, err := reads(schema.Avro[customer](), false)(r, data); got != "{ada}" || err != nil {
		t.Errorf("got %s and %v", got, err)
	}
}

func TestTheStartChecksATransitiveLevel(t *testing.T) {
	t.Parallel()
	r := newRegistry(t, srfake.WithGlobalCompat(sr.CompatBackwardTransitive))
	r.add("t-value", sr.TypeAvro, avroRecord("customer", nameField+","+regionField))
	r.fake.Intercept(func(w http.ResponseWriter, request *http.Request) bool {
		all := strings.HasPrefix(request.URL.Path, "/compatibility/") && strings.HasSuffix(request.URL.Path, "/versions")
		if all {
			fmt.Fprint(w, `{"is_compatible":false,"messages":["an old version"]}`)
		}
		return all
	})
	_, err := serde.SchemaOf(schema.Avro[customer](schema.Register())).Prepare(t.Context(), serde.Place{Topic: "t", Registry: r.to}, true)
	wantError(t, err, "an old version")
}
