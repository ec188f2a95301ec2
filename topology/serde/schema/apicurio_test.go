package schema_test

import (
	"bytes"
	"cmp"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/sr"

	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/schema/schemas"
	"github.com/leatlog/leat/internal/testenv/thirdparty"
	"github.com/leatlog/leat/topology/serde"
	"github.com/leatlog/leat/topology/serde/schema"
)

// javaCase is a schema that Apicurio Registry accepts, a value that Java writes with it, and how the leat command shows that.
type javaCase struct {
	name         string
	format       sr.SchemaType
	schema       string
	value, shown string
}

// Apicurio's client links a .proto file more strictly than registries do. It gets the schema without the flaws between « and ».
var (
	withFlaws = strings.NewReplacer("«", "", "»", "").Replace
	protoFlaw = regexp.MustCompile(`«.*?»`)
)

// flawed returns the case for an Avro record with the field id and a further one.
func flawed(name, field, value, shown string) javaCase {
	return javaCase{name, sr.TypeAvro, avroRecord("R", idField+","+field), `{"id":"a",` + value + `}`, `{"id":"a",` + cmp.Or(shown, value) + `}`}
}

// protoCase returns the case for a protobuf message with the field name and further ones. head can have imports.
func protoCase(name, head, fields, value, shown string) javaCase {
	return javaCase{name, sr.TypeProtobuf, protoHead + head + ` message Customer { string name = 1; ` + fields + ` }`, `name: "a" ` + value, `{"name":"a"` + shown + `}`}
}

var javaCases = []javaCase{
	flawed("null as the default of a string", `{"name":"x","type":"string","default":null}`, `"x":"b"`, ""),
	flawed("a default in quotes", `{"name":"x","type":"int","default":"0"}`, `"x":1`, ""),
	flawed("null in quotes", `{"name":"x","type":["null","long"],"default":"null"}`, `"x":null`, ""),
	flawed("a default that is no symbol", `{"name":"x","type":{"type":"enum","name":"E","symbols":["A"]},"default":"B"}`, `"x":"A"`, ""),
	flawed("an empty default of a record", `{"name":"x","type":`+avroRecord("I", idField)+`,"default":{}}`, `"x":{"id":"b"}`, ""),
	flawed("a hyphen in a namespace", `{"name":"x","type":{"type":"record","name":"I","namespace":"my-db.1st","fields":[]}}`, `"x":{}`, ""),
	flawed("a name that is not ASCII", `{"name":"größe","type":"int"}`, `"größe":1`, ""),
	flawed("an alias like another field", `{"name":"x","type":"int","aliases":["id"]}`, `"x":1`, ""),
	flawed("an order in capitals", `{"name":"x","type":"int","order":"IGNORE"}`, `"x":1`, ""),
	flawed("comments", `/* "old" */ {"name":"x","doc":"http://x /*","type":"int"} // new`+"\n", `"x":1`, ""),
	flawed("a name before its definition", `{"name":"x","type":"E"},{"name":"y","type":{"type":"enum","name":"E","symbols":["A"]}}`, `"x":"A","y":"A"`, ""),
	flawed("an array of nulls", `{"name":"x","type":{"type":"array","items":"null"}}`, `"x":[null,null]`, ""),
	flawed("a date in a string", `{"name":"x","type":{"type":"string","logicalType":"date","avro.java.string":"String"}}`, `"x":"today"`, ""),
	flawed("a decimal without a precision", `{"name":"x","type":{"type":"bytes","logicalType":"decimal","scale":2}}`, `"x":"\u0004\u00e2"`, `"x":12.50`),
	flawed("a scale above the precision", `{"name":"x","type":{"type":"bytes","logicalType":"decimal","precision":1,"scale":3}}`, `"x":"\u00ff"`, `"x":-0.001`),
	flawed("a precision above the size", `{"name":"x","type":{"type":"fixed","name":"F","size":2,"logicalType":"decimal","precision":38}}`, `"x":"\u00ff\u00fe"`, `"x":-2`),
	flawed("a logical type at the field", `{"name":"x","type":"long","logicalType":"timestamp-millis"}`, `"x":1500`, `"x":"1970-01-01T00:00:01.5Z"`),
	flawed("unions", `{"name":"x","type":{"type":"array","items":["null","int","long","string"]}}`, `"x":[null,{"long":1},{"string":"b"}]`, `"x":[null,{"long":1},"b"]`),

	protoCase("money", `import "google/type/money.proto";`, `repeated google.type.Money x = 2;`,
		`x { currency_code: "EUR" units: -12 nanos: -500000000 } x { units: 99 }`, `,"x":["-12.50 EUR","99"]`),
	protoCase("dates", `import "google/type/date.proto"; import "google/type/timeofday.proto";`, `repeated google.type.Date x = 2; google.type.TimeOfDay y = 3;`,
		`x { year: 2026 month: 1 day: 2 } x { month: 2 day: 30 } y { hours: 9 minutes: 30 }`, `,"x":["2026-01-02",{"year":0,"month":2,"day":30}],"y":"09:30:00"`),
	protoCase("other common types", `import "google/type/latlng.proto"; import "google/type/dayofweek.proto";`, `google.type.LatLng x = 2; google.type.DayOfWeek y = 3;`,
		`x { latitude: 1.5 } y: MONDAY`, `,"x":{"latitude":1.5,"longitude":0},"y":"MONDAY"`),
	protoCase("well-known types", `import "google/protobuf/timestamp.proto"; import "google/protobuf/duration.proto";`,
		`google.protobuf.Timestamp x = 2; google.protobuf.Duration y = 3;`, `x { seconds: 1 } y { seconds: 90 }`, `,"x":"1970-01-01T00:00:01Z","y":"90s"`),
	protoCase("any", `import "google/protobuf/any.proto"; import "google/type/money.proto";`, `google.protobuf.Any x = 2; message Paid { google.type.Money sum = 1; }`,
		`x { [type.googleapis.com/shop.Customer.Paid] { sum { currency_code: "EUR" units: 1 } } }`, `,"x":{"@type":"type.googleapis.com/shop.Customer.Paid","sum":"1 EUR"}`),
	protoCase("an alias that is not allowed", "", `enum E { A = 0; «B = 0;» C = 1; } E x = 2;`, `x: C`, `,"x":"C"`),
	protoCase("an alias that is not used", "", `enum E { option allow_alias = true; A = 0; C = 1; } E x = 2;`, `x: C`, `,"x":"C"`),
	protoCase("an enum that begins with 1", "", `enum E { «B = 2;» Z = 0; A = 1; } E x = 2;`, `x: A`, `,"x":"A"`),
	protoCase("symbols that differ in case", "", `enum E { E_A = 0; a = 1; } E x = 2;`, ``, `,"x":"E_A"`),
	protoCase("a reserved number", "", `«reserved 2; reserved "x";» int32 x = 2;`, `x: 1`, `,"x":1`),
	protoCase("equal names in JSON", "", `int32 a_b = 2; «int32 aB = 3;»`, `a_b: 1`, `,"a_b":1,"aB":0`),
	protoCase("an import twice", `import "google/protobuf/empty.proto"; import "google/protobuf/empty.proto";`, ``, ``, ``),
	protoCase("a missing import", "", `«google.protobuf.Timestamp x = 2;»`, ``, ``),
	protoCase("unknown options", `«option (my.file) = { a: 1 }; option colour = "red";»`, `int32 x = 2 «[(my.rule).min = 1, old = true]»;`, `x: 1`, `,"x":1`),
	protoCase("an option twice", `option java_package = "a"; «option java_package = "b";»`, ``, ``, ``),
	protoCase("a packed string", "", `repeated string x = 2 «[packed = true]»;`, `x: "b"`, `,"x":["b"]`),
	protoCase("optional and oneof", "", `optional int32 x = 2; map<int32, bool> y = 3; oneof o { int64 z = 4; }`, `x: 0 y { key: 1 value: true } z: 1`, `,"x":0,"y":{"1":true},"z":"1"`),
	protoCase("a service with unknown types", `«service S { rpc Get (Request) returns (stream Customer); }»`, ``, ``, ``),
	protoCase("a default in proto3", "", `int32 x = 2 «[default = 5]»;`, `x: 1`, `,"x":1`),
}

// javaRecord is a schema as the registry has returned it, and a record from Java.
type javaRecord struct {
	ID     int
	Schema string
	Data   []byte
}

const javaFile = "testdata/java.json"

// TestApicurioAndJava runs the real programs. With LEAT_UPDATE_DOCS=1 it records their answers for TestRecordedApicurioAndJava.
func TestApicurioAndJava(t *testing.T) {
	apicurio := thirdparty.StartApicurio(t, brokertest.FreeAddress(t), brokertest.FreeAddress(t))
	url := apicurio + thirdparty.Confluent
	api, err := sr.NewClient(sr.URLs(url))
	must(t, err)
	var jobs bytes.Buffer
	records := make([]javaRecord, len(javaCases))
	for i, c := range javaCases {
		// Apicurio's native API accepts more schemas than its Confluent-compatible API.
		artifact, _ := json.Marshal(map[string]any{"artifactId": fmt.Sprint("case-", i), "artifactType": c.format.String(),
			"firstVersion": map[string]any{"content": map[string]string{"content": withFlaws(c.schema), "contentType": "text/plain"}}})
		response, err := http.Post(apicurio+"/apis/registry/v3/groups/default/artifacts", "application/json", bytes.NewReader(artifact))
		must(t, err)
		must(t, response.Body.Close())
		stored, err := api.SchemaByVersion(t.Context(), fmt.Sprint("case-", i), schemas.Latest)
		if err != nil {
			t.Errorf("%s: the registry answers %s and %v", c.name, response.Status, err)
		}
		records[i] = javaRecord{stored.ID, stored.Schema.Schema, schemas.Prefix(stored.ID)}
		must(t, json.NewEncoder(&jobs).Encode([]string{c.format.String(), protoFlaw.ReplaceAllString(c.schema, ""), c.value}))
	}
	line := thirdparty.Java(thirdparty.ApicurioJars(t), "testdata/Writer.java")
	java := exec.CommandContext(t.Context(), line[0], line[1:]...)
	java.Stdin = &jobs
	java.Stderr = t.Output()
	out, err := java.Output()
	must(t, err)
	for i, answer := range strings.Split(strings.TrimSpace(string(out)), "\n") {
		if javaCases[i].format == sr.TypeProtobuf {
			answer = "00" + answer // the first message
		}
		records[i].Data, err = hex.AppendDecode(records[i].Data, []byte(answer))
		if err != nil {
			t.Errorf("%s: Java cannot write it: %.300s", javaCases[i].name, answer)
		}
	}
	checkJavaRecords(&registry{t: t, to: &serde.Registry{URLs: []string{url}}}, records)
	if os.Getenv("LEAT_UPDATE_DOCS") != "" && !t.Failed() {
		text, err := json.Marshal(records)
		must(t, err)
		must(t, os.WriteFile(javaFile, append(bytes.ReplaceAll(text, []byte(`{"ID"`), []byte("\n"+`{"ID"`)), '\n'), 0o644))
	}
}

func TestRecordedApicurioAndJava(t *testing.T) {
	t.Parallel()
	var records []javaRecord
	text, err := os.ReadFile(javaFile)
	must(t, cmp.Or(err, json.Unmarshal(text, &records)))
	r := newRegistry(t)
	r.fake.Intercept(func(w http.ResponseWriter, request *http.Request) bool { // the fake would refuse some schemas
		for i, record := range records {
			if request.URL.Path == fmt.Sprint("/schemas/ids/", record.ID) || request.URL.Path == fmt.Sprintf("/subjects/case-%d/versions/latest", i) {
				_ = json.NewEncoder(w).Encode(sr.SubjectSchema{ID: record.ID, Schema: sr.Schema{Type: javaCases[i].format, Schema: record.Schema}})
			}
		}
		return true
	})
	checkJavaRecords(r, records)
}

// checkJavaRecords checks that a serde can decode each record, that the leat command can display it, and that the
// displayed form encodes back to the same bytes.
func checkJavaRecords(r *registry, records []javaRecord) {
	t, client := r.t, schemas.Of(r.to)
	for i, c := range javaCases {
		read := readsJSON(schema.Avro[placed](), false)
		want := `{"ID":"a"}`
		if c.format == sr.TypeProtobuf {
			read = readsJSON(schema.Protobuf[Customer](), false)
			want = `{"name":"a"}`
		}
		if got, err := read(r, records[i].Data); got != want || err != nil {
			t.Errorf("%s: a serde reads %s with %v", c.name, got, err)
			continue
		}
		if shown, err := client.Decode(records[i].Data); string(shown) != c.shown {
			t.Errorf("%s: it is shown as %s with %v, want %s", c.name, shown, err, c.shown)
		}
		encode, err := client.Encoder(t.Context(), fmt.Sprint("case-", i), schemas.Latest, "")
		must(t, err)
		if data, err := encode([]byte(c.shown)); !bytes.Equal(data, records[i].Data) {
			t.Errorf("%s: it is written as %x with %v, and by Java as %x", c.name, data, err, records[i].Data)
		}
	}
}
