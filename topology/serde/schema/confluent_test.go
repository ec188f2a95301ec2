package schema_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/sr"

	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/kafka/record"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/internal/testenv/thirdparty"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
	"github.com/leatlog/leat/topology/serde/schema"
)

// Confluent's Python client writes three orders for each of three customers, in each format: with the first version of the key and
// the value, with the second, and with the second and the ids in headers. So each customer has three different keys, in
// different partitions. The app must still find one total of 321 cents for each.

type (
	customer struct {
		Name string `avro:"name" json:"name"`
	}
	address struct {
		City string `avro:"city" json:"city"`
	}
	order struct {
		Cents    int64     `avro:"cents,alias=amount" json:"cents"`
		Address  *address  `avro:"address" json:"address"`
		Placed   time.Time `avro:"placed" json:"placed"`
		Currency string    `avro:"currency,default=EUR" json:"currency"`
	}
	total struct {
		Cents int64  `avro:"cents" json:"cents"`
		Notes string `avro:"notes" json:"notes"`
	}
	placed struct {
		ID string `avro:"id"`
	}
	cancelled struct {
		ID     string `avro:"id"`
		Reason string `avro:"reason"`
	}
	event struct {
		Placed    *placed
		Cancelled *cancelled
	}
)

func (t total) add(o order) total {
	notes := strings.Fields(t.Notes)
	if o.Address != nil {
		notes = append(notes, strings.ReplaceAll(o.Address.City, " ", "-"))
	}
	if o.Currency != "" {
		notes = append(notes, o.Currency, o.Placed.Format(time.DateOnly))
	}
	slices.Sort(notes)
	return total{t.Cents + o.Cents, strings.Join(slices.Compact(notes), " ")}
}

const shopPartitions = 3

var (
	shopInputs  = []string{"orders-avro", "orders-json", "orders-protobuf", "events"}
	shopOutputs = []string{"totals-avro", "totals-json", "totals-protobuf", "events-copy"}
)

// runShop runs the app until it has processed the orders.
func runShop(c *cluster) {
	register := schema.Register()
	avroTotals := topology.NewTopic("totals-avro", schema.Avro[customer](register), schema.Avro[total](register))
	jsonTotals := topology.NewTopic("totals-json", schema.JSON[customer](register), schema.JSON[total](register))
	protoTotals := topology.NewTopic("totals-protobuf", schema.Protobuf[Customer](register), schema.Protobuf[Total](register))
	events := schema.OneOf[event](schema.Avro[placed](schema.Name("shop.Placed"), register), schema.Avro[cancelled](schema.Name("shop.Cancelled"), register))
	copies := topology.NewTopic("events-copy", schema.Avro[string](register), events)

	t := topology.New()
	t.From(topology.NewTopic("orders-avro", schema.Avro[customer](), schema.Avro[order]())).GroupByKey().Aggregate("avro", total.add).To(avroTotals)
	t.From(topology.NewTopic("orders-json", schema.JSON[customer](), schema.JSON[order]())).GroupByKey().Aggregate("json", total.add).To(jsonTotals)
	t.From(topology.NewTopic("orders-protobuf", schema.Protobuf[Customer](), schema.Protobuf[Order]())).GroupByKey().
		Aggregate("protobuf", func(t *Total, o *Order) *Total {
			if o.Address == nil {
				o.Address = t.GetLast()
			}
			return &Total{Cents: t.GetCents() + o.Cents, Last: o.Address}
		}).To(protoTotals)
	t.From(topology.NewTopic("events", schema.Avro[string](), events)).To(copies)
	c.run(t)

	awaitTotals(c, avroTotals, func(t total) int64 { return t.Cents })
	awaitTotals(c, jsonTotals, func(t total) int64 { return t.Cents })
	awaitTotals(c, protoTotals, (*Total).GetCents)
	awaitRecords(c, copies, func(all []*topology.Record[string, event]) bool { return len(all) == 2 })
}

func awaitTotals[K, V any](c *cluster, topic topology.Topic[K, V], cents func(V) int64) {
	complete := 0
	awaitRecords(c, topic, func(all []*topology.Record[K, V]) bool {
		if cents(all[len(all)-1].Value) == 321 {
			complete++
		}
		return complete == 3
	})
}

// recording is what the Python client has written, and the output that it could read.
type recording struct {
	Schemas       []sr.SubjectSchema
	Input, Output []rawRecord
}

const recordingFile = "testdata/confluent.json"

func (c *cluster) raw(topics []string) (records []rawRecord) {
	for _, topic := range topics {
		for i := range int32(shopPartitions) {
			p := client.Partition{Topic: topic, Partition: i}
			ends, err := c.client.ListOffsets(c.t.Context(), []client.Partition{p}, client.LatestOffset, true)
			must(c.t, err)
			must(c.t, c.client.ReadRange(c.t.Context(), p, 0, ends[p], true, func(r *record.Record) error {
				records = append(records, rawRecord{topic, i, r.Timestamp, bytes.Clone(r.Key), bytes.Clone(r.Value), plan.CloneHeaders(r.Headers)})
				return nil
			}))
		}
	}
	return records
}

// output returns the last total of each customer, and all events.
func (c *cluster) output() (records []rawRecord) {
	last := map[string]rawRecord{}
	for _, r := range c.raw(shopOutputs) {
		name := r.Topic + string(r.Key)
		if r.Topic == "events-copy" {
			name += string(r.Value)
		}
		r.Timestamp = 0
		r.Headers = plan.WithoutHandover(r.Headers)
		if len(r.Headers) == 0 {
			r.Headers = nil
		}
		last[name] = r
	}
	for _, name := range slices.Sorted(maps.Keys(last)) {
		records = append(records, last[name])
	}
	return records
}

// TestConfluentPython runs the real client. With LEAT_UPDATE_DOCS=1 it records the bytes for TestRecordedConfluentPython.
func TestConfluentPython(t *testing.T) {
	thirdparty.Test(t)
	exchangeWithPython(newCluster(t, shopPartitions, slices.Concat(shopInputs, shopOutputs)...), os.Getenv("LEAT_UPDATE_DOCS") != "")
}

func TestApicurioAndConfluentPython(t *testing.T) {
	url := thirdparty.StartApicurio(t, brokertest.FreeAddress(t), brokertest.FreeAddress(t)) + thirdparty.Confluent
	c := newCluster(t, shopPartitions, slices.Concat(shopInputs, shopOutputs)...)
	c.to.URLs = []string{url}
	exchangeWithPython(c, false)
}

func exchangeWithPython(c *cluster, record bool) {
	t := c.t
	interpreter := thirdparty.Python(c.t)
	python := func(command string, more ...string) string {
		cmd := exec.CommandContext(t.Context(), interpreter, append([]string{"-B", "testdata/confluent.py", command, c.config.Bootstrap[0], c.to.URLs[0]}, more...)...)
		cmd.Stderr = t.Output()
		out, err := cmd.Output()
		must(t, err)
		return string(out)
	}
	python("write", "1")
	python("write", "2")
	api, err := sr.NewClient(sr.URLs(c.fake.URL()))
	must(t, err)
	written := recording{Input: c.raw(shopInputs)}
	written.Schemas, err = api.AllSchemas(t.Context())
	must(t, err)

	runShop(c)

	want := `events-copy "ada" {"id": "ada-1", "reason": "late"}` + "\n" + `events-copy "ada" {"id": "ada-1"}` + "\n"
	for _, line := range []string{
		`totals-avro {"name": "%s"} {"cents": 321, "notes": "2026-01-02 EUR USD city-of-%[1]s"}`,
		`totals-json {"name": "%s"} {"cents": 321, "notes": "city-of-%[1]s"}`,
		`totals-protobuf {"name": "%s"} {"cents": "321", "last": {"city": "city of %[1]s"}}`,
	} {
		for _, name := range []string{"ada", "bob", "cyd"} {
			want += fmt.Sprintf(line+"\n", name)
		}
	}
	if got := python("read"); got != want {
		t.Fatalf("Python has read\n%s\nwant\n%s", got, want)
	}
	if record {
		written.Output = c.output()
		text, err := json.Marshal(written)
		must(t, err)
		text = []byte(strings.NewReplacer(`{"Topic"`, "\n"+`{"Topic"`, `{"subject"`, "\n"+`{"subject"`).Replace(string(text)) + "\n")
		must(t, os.WriteFile(recordingFile, text, 0o644))
	}
}

func TestRecordedConfluentPython(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	var recorded recording
	text, err := os.ReadFile(recordingFile)
	must(t, err)
	must(t, json.Unmarshal(text, &recorded))
	c := newCluster(t, shopPartitions, slices.Concat(shopInputs, shopOutputs)...)
	slices.SortStableFunc(recorded.Schemas, func(a, b sr.SubjectSchema) int { return a.ID - b.ID })
	for _, s := range recorded.Schemas {
		c.fake.SeedSchema(s.Subject, s.Version, s.ID, s.Schema)
	}
	c.produce(recorded.Input...)

	// The test only exercises key handling if a customer's keys are spread over several partitions.
	for _, topic := range shopInputs[:3] {
		partitions := map[string]bool{}
		for _, r := range recorded.Input {
			i := slices.IndexFunc([]string{"ada", "bob", "cyd"}, func(name string) bool { return bytes.Contains(r.Key, []byte(name)) })
			if r.Topic == topic {
				partitions[fmt.Sprint(i, r.Partition)] = true
			}
		}
		if len(partitions) <= 3 {
			t.Errorf("in topic %s each customer has one partition", topic)
		}
	}

	runShop(c)
	if got := c.output(); !reflect.DeepEqual(got, recorded.Output) {
		t.Errorf("the output is\n%+v\nbut Python has read\n%+v", got, recorded.Output)
	}
	for _, r := range all(c, topology.NewTopic("shop-orders-avro-repartition", serde.String, serde.Bytes)) {
		hasID := slices.ContainsFunc(r.Headers, func(h topology.Header) bool { return strings.HasSuffix(h.Key, "schema_id") })
		plainJSON := json.Valid([]byte(r.Key)) && json.Valid(r.Value) && !hasID
		if r.HasKey() && !plainJSON {
			t.Errorf("an internal topic has the record %q: %q, which is not plain JSON", r.Key, r.Value)
		}
	}
}
