package console

import (
	"bytes"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/twmb/franz-go/pkg/sr"
	"github.com/twmb/franz-go/pkg/sr/srfake"

	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/kafka/record"
	"github.com/leatlog/leat/internal/plan"
	registries "github.com/leatlog/leat/internal/schema/schemas"
	"github.com/leatlog/leat/topology/serde"
)

func TestRecordsWithSchemasAreShownAndFound(t *testing.T) {
	t.Parallel()
	var down atomic.Bool
	id := []byte{0, 0, 0, 0, 1}
	f := fixtureWith(t, []string{brokertest.Start(t, brokertest.InMemoryDisk()).Addr()}, func(c *Console) {
		c.cfg.Schemas.Decode = func(data []byte) ([]byte, error) { // a format that writes JSON in upper case
			if !bytes.HasPrefix(data, id) {
				return nil, nil
			} else if down.Load() {
				return nil, fmt.Errorf("%w: no registry", plan.ErrTemporary)
			}
			return bytes.ToLower(data[len(id):]), nil
		}
	})
	f.topic("t", 1)
	records := []record.Record{
		{Key: slices.Concat(id, []byte(`"ADA"`)), Value: slices.Concat(id, []byte(`{"N":1}`))},
		{Value: []byte(`{"N":2}`), Headers: []record.Header{{Key: plan.HeaderValueSchemaID, Value: id}}},
		{Value: []byte("PLAIN")},
	}
	f.produce("t", len(records), func(i int) (int, record.Record) { return 0, records[i] })
	for query, want := range map[string][]string{
		"":        {`{"n":1}`, `{"n":2}`, "PLAIN"},
		"key=ada": {`{"n":1}`},
		"filter=" + url.QueryEscape("value.n > 1"): {`{"n":2}`},
		"key=ada&value_format=hex":                 {"00 00 00 00 01 7b 22 4e 22 3a 31 7d"},
	} {
		if got := f.values("/topics/t?order=oldest&" + query); !slices.Equal(got, want) {
			t.Errorf("%s: got %q, want %q", query, got, want)
		}
	}

	down.Store(true)
	if value := get[recordData](f, "/topics/t/records/0/0").Value; value.Format != "hex" || !strings.Contains(value.Note, "no registry") {
		t.Errorf("in an outage the value is %+v", value)
	}
	if status, body := f.send("/api/topics/t?key=ada", nil); status == http.StatusOK || !strings.Contains(body, "would miss records") {
		t.Errorf("in an outage a search returns %d: %s", status, body)
	}
}

func TestTheFormEncodesWithASchema(t *testing.T) {
	t.Parallel()
	registry := srfake.New()
	defer registry.Close()
	registry.SeedSchema("t-value", 1, 1, sr.Schema{Schema: `{"type":"bytes","logicalType":"decimal","precision":9,"scale":2}`})
	f := fixtureWith(t, []string{brokertest.Start(t, brokertest.InMemoryDisk()).Addr()}, func(c *Console) {
		c.cfg.Schemas = registries.Of(&serde.Registry{URLs: []string{registry.URL()}}).Converter()
	})
	f.topic("t", 1)
	if formats := get[produceData](f, "/topics/t/produce").Formats; !slices.Contains(formats, schemaFormat) {
		t.Errorf("the form offers %v", formats)
	}
	for value, want := range map[string]string{"12.5": `"offset"`, "12.555": "round it"} {
		if _, body := f.post("/topics/t/produce", "value", value, "value_format", schemaFormat); !strings.Contains(body, want) {
			t.Errorf("the answer for %s is %s", value, body)
		}
	}
	if got := f.values("/topics/t?value_format=hex"); !slices.Equal(got, []string{"00 00 00 00 01 04 e2"}) { // plain bytes have no length, as with Confluent's serializers
		t.Errorf("the topic has %q", got)
	}
}
