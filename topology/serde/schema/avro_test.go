package schema_test

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/sr"

	"github.com/leatlog/leat/stream/streamtest"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
	"github.com/leatlog/leat/topology/serde/schema"
)

// readsJSON is like reads, but prints the result as JSON, which shows what pointers point to.
func readsJSON[T any](s serde.Serde[T], key bool) func(*registry, []byte) (string, error) {
	return func(r *registry, data []byte) (string, error) {
		v, err := patiently(r.t, func() (T, error) {
			return serde.Bind(s, serde.Place{Topic: "t", Key: key, Registry: r.to}).Decode(data)
		})
		text, _ := json.Marshal(v)
		return string(text), err
	}
}

// readCase is a record, as JSON for a schema, and the value or the error that a serde makes of it.
type readCase struct {
	name, text, json string
	read             func(*registry, []byte) (string, error)
	want, err        string
}

func checkReads(t *testing.T, format sr.SchemaType, cases []readCase) {
	for _, c := range cases {
		t.Run(c.name, func(t *testing.T) {
			r := newRegistry(t)
			got, err := c.read(r, r.add("s", format, c.text)(c.json))
			wantError(t, err, c.err)
			wrongValue := err == nil && got != c.want
			wrongError := err != nil && !errors.Is(err, serde.ErrFormat)
			if wrongValue || wrongError {
				t.Errorf("got %s and %v, want %s", got, err, c.want)
			}
		})
	}
}

// writeCase is the only version of a subject, and the record or the error that a serde writes with it.
type writeCase struct {
	name, text string
	write      func(*registry) (string, error)
	want, err  string
}

func checkWrites(t *testing.T, format sr.SchemaType, cases []writeCase) {
	for _, c := range cases {
		t.Run(c.name, func(t *testing.T) {
			r := newRegistry(t)
			r.add("t-value", format, c.text)
			got, err := c.write(r)
			wantError(t, err, c.err)
			if got != c.want {
				t.Errorf("got %s, want %s", got, c.want)
			}
		})
	}
}

const idField = `{"name":"id","type":"string"}`

// holder has a field v of any type, and holding returns its schema.
type holder[T any] struct {
	V T `avro:"v"`
}

func holding(avroType string) string { return avroRecord("H", `{"name":"v","type":`+avroType+`}`) }

// heldAs returns a holder's serde. It sets a name, because the generic Go type's name isn't valid in Avro.
func heldAs[T any](opts ...schema.Option) serde.Serde[holder[T]] {
	return schema.Avro[holder[T]](append(opts, schema.Name("shop.H"))...)
}

func TestAvroUnionsOfRecords(t *testing.T) {
	t.Parallel()
	type Refund struct {
		ID string `avro:"id"`
	}
	charge := avroRecord("Charge", idField)
	refund := avroRecord("Refund", idField)
	fee := avroRecord("Fee", nameField)
	alike := holding(`["null",` + charge + `,` + refund + `]`)
	distinct := holding(`["null",` + fee + `,` + charge + `]`)
	byName := readsJSON(heldAs[*Refund](), false)
	byFields := readsJSON(heldAs[*placed](), false)
	checkReads(t, sr.TypeAvro, []readCase{
		{"the branch with the name", alike, `{"v":{"shop.Refund":{"id":"1"}}}`, byName, `{"V":{"ID":"1"}}`, ""},
		{"a branch with another name", alike, `{"v":{"shop.Charge":{"id":"1"}}}`, byName, "", `field "v" is a "shop.Charge"`},
		{"null", alike, `{"v":null}`, byName, `{"V":null}`, ""},
		{"the only branch that fits", distinct, `{"v":{"shop.Charge":{"id":"1"}}}`, byFields, `{"V":{"ID":"1"}}`, ""},
		{"a branch that does not fit", distinct, `{"v":{"shop.Fee":{"name":"x"}}}`, byFields, "", `field "v" is a "shop.Fee"`},
		{"two branches fit", alike, `{"v":{"shop.Charge":{"id":"1"}}}`, byFields, "", `field "v" can be one of several records`},
		{"in an array", holding(`{"type":"array","items":[` + refund + `,` + fee + `]}`), `{"v":[{"shop.Refund":{"id":"1"}},{"shop.Fee":{"name":"x"}}]}`,
			readsJSON(heldAs[[]Refund](), false), "", `field "v.*" is a "shop.Fee"`},
		{"at the top, with the name", `[` + refund + `,` + charge + `]`, `{"id":"1"}`, readsJSON(schema.Avro[Refund](), false), `{"ID":"1"}`, ""},
		{"at the top, with another name", `[` + charge + `,` + refund + `]`, `{"id":"1"}`, readsJSON(schema.Avro[Refund](), false), "", "use OneOf"},
	})
	byTopic := schema.Subject(schema.TopicName)
	checkWrites(t, sr.TypeAvro, []writeCase{
		{"OneOf with a schema of another type", charge, writes(schema.OneOf[struct{ R *Refund }](schema.Avro[Refund](byTopic)), false, struct{ R *Refund }{&Refund{"1"}}),
			"", `no type has the name "Refund"`},
		{"two branches fit", alike, writes(heldAs[placed](), false, holder[placed]{}), "", `field "v" can be one of several records`},
	})

	r := newRegistry(t)
	want := r.add("t-value", sr.TypeAvro, alike)(`{"v":{"shop.Refund":{"id":"1"}}}`)
	got, err := patiently(t, func() ([]byte, error) {
		return serde.Bind(heldAs[*Refund](), serde.Place{Topic: "t", Registry: r.to}).Append(nil, holder[*Refund]{&Refund{"1"}})
	})
	if string(got) != string(want) || err != nil {
		t.Errorf("a refund is written as %q, %v, want %q", got, err, want)
	}
}

// A schema defines a record once and uses it twice, but the program needs other fields of it in each place.
func TestAvroRecordWithTwoGoTypes(t *testing.T) {
	t.Parallel()
	type withCurrency struct {
		Name     string `avro:"name"`
		Currency string `avro:"currency,default=EUR"`
	}
	type withRegion struct {
		Name   string `avro:"name"`
		Region string `avro:"region"`
	}
	type change[T any] struct {
		Before customer `avro:"before"`
		After  *T       `avro:"after"`
	}
	name := schema.Name("Change")
	text := avroRecord("Change", `{"name":"before","type":`+avroRecord("Row", nameField+","+regionField)+`},{"name":"after","type":["null","Row"]}`)
	const data = `{"before":{"name":"a","region":"eu"},"after":{"name":"b","region":"us"}}`
	list := avroRecord("Node", nameField+`,{"name":"next","type":["null","Node"]}`)
	type aliased struct {
		Name string `avro:"name,alias=id"`
	}
	type node struct {
		Next *placed `avro:"next"`
	}
	checkReads(t, sr.TypeAvro, []readCase{
		{"read", text, data, readsJSON(schema.Avro[change[withCurrency]](name), false), `{"Before":{"name":"a"},"After":{"Name":"b","Currency":"EUR"}}`, ""},
		{"with a default", avroRecord("H", `{"name":"v","type":`+avroRecord("R", idField)+`,"default":{"id":""}}`), `{"v":{"id":"a"}}`,
			readsJSON(heldAs[aliased](), false), `{"V":{"Name":"a"}}`, ""},
		{"recursive", list, `{"name":"a","next":{"name":"b","next":null}}`, readsJSON(schema.Avro[node](), false), "", `lacks field "next.id"`},
	})
	checkWrites(t, sr.TypeAvro, []writeCase{
		{"write", text, writes(schema.Avro[change[withRegion]](name), false, change[withRegion]{customer{"a"}, &withRegion{"b", "us"}}), "1 " + data, ""},
	})
}

// The test is not parallel, because it measures the allocations of the process.
func TestASmallAvroSchemaTakesLittleMemory(t *testing.T) {
	doubling := avroRecord("R0", "")
	for i := range 15 {
		doubling = avroRecord(fmt.Sprint("R", i+1), fmt.Sprintf(`{"name":"a","type":["null",%s]},{"name":"b","type":["null","R%d"]}`, doubling, i))
	}
	r := newRegistry(t)
	data := r.add("s", sr.TypeAvro, avroRecord("P", `{"name":"cents","type":"long"},{"name":"x","type":["null",`+doubling+`]}`))(`{"cents":1,"x":null}`)
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	_, err := reads(schema.Avro[Payment](), false)(r, data)
	runtime.ReadMemStats(&after)
	if mib := (after.TotalAlloc - before.TotalAlloc) >> 20; mib > 30 || err != nil {
		t.Errorf("reading has taken %d MiB, and the error is %v", mib, err)
	}
}

func TestAvroKeysDoNotMerge(t *testing.T) {
	t.Parallel()
	type renamed struct {
		Who customer `avro:"who,alias=v"`
	}
	type chain struct {
		Name string `avro:"name"`
		Next *chain `avro:"next"`
	}
	wide := avroRecord("customer", nameField+","+regionField)
	key := readsJSON(schema.Avro[customer](), true)
	defined := readsJSON(schema.Avro[customer](schema.Definition(wide)), true)
	with := func(field string) string { return avroRecord("C", nameField+`,{"name":"x",`+field+`}`) }
	checkReads(t, sr.TypeAvro, []readCase{
		{"below an alias", holding(wide), `{"v":{"name":"a","region":"us"}}`, readsJSON(schema.Avro[renamed](), true), "", `a value in field "v.region"`},
		{"deep in a recursive type", avroRecord("N", nameField+","+regionField+`,{"name":"next","type":["null","N"]}`),
			`{"name":"a","region":"eu","next":{"name":"b","region":"us","next":null}}`, readsJSON(schema.Avro[chain](), true), "", `a value in field "next.region"`},
		{"only the Definition has the field", wide, `{"name":"a","region":"us"}`, defined, "", `a value in field "region"`},
		{"the default of the Definition", wide, `{"name":"a","region":"eu"}`, defined, `{"name":"a"}`, ""},
		{"null is not the default", with(`"type":["string","null"],"default":"eu"`), `{"name":"a","x":null}`, key, "", `a value in field "x"`},
		{"the default of a union", with(`"type":["string","null"],"default":"eu"`), `{"name":"a","x":"eu"}`, key, `{"name":"a"}`, ""},
		{"null without a default", with(`"type":["string","null"]`), `{"name":"a","x":null}`, key, `{"name":"a"}`, ""},
		{"the default of a date", with(`"type":{"type":"int","logicalType":"date"},"default":0`), `{"name":"a","x":0}`, key, `{"name":"a"}`, ""},
		{"the default of a record", with(`"type":` + avroRecord("R", idField) + `,"default":{"id":"1"}`), `{"name":"a","x":{"id":"1"}}`, key, `{"name":"a"}`, ""},
		{"null is not the empty string", avroRecord("C", `{"name":"name","type":["null","string"]}`), `{"name":null}`, key, "", `field "name" of the key is null`},
		{"null for a pointer", holding(`["null","string"]`), `{"v":null}`, readsJSON(heldAs[*string](), true), `{"V":null}`, ""},
		{"a value beside null at the top", `["null","string"]`, `"a"`, readsJSON(schema.Avro[string](), true), `"a"`, ""},
		{"null at the top", `["null","string"]`, `null`, readsJSON(schema.Avro[string](), true), "", "of the key is null"},
	})
}

func TestAvroUnitsOfTime(t *testing.T) {
	t.Parallel()
	logical := func(kind, name string) string { return holding(`{"type":"` + kind + `","logicalType":"` + name + `"}`) }
	millis, micros := logical("long", "timestamp-millis"), logical("long", "timestamp-micros")
	checkReads(t, sr.TypeAvro, []readCase{
		{"a time", micros, `{"v":1000000}`, readsJSON(heldAs[time.Time](), false), `{"V":"1970-01-01T00:00:01Z"}`, ""},
		{"a duration", logical("long", "time-micros"), `{"v":1}`, readsJSON(heldAs[time.Duration](), false), `{"V":1000}`, ""},
		{"a duration without a unit", holding(`"long"`), `{"v":1}`, readsJSON(heldAs[time.Duration](), false), "", `field "v" is a time in Go and a plain long`},
		{"a Definition with another unit", micros, `{"v":1000000}`, readsJSON(heldAs[time.Time](schema.Definition(millis)), false), `{"V":"1970-01-01T00:00:01Z"}`, ""},
		{"a number with another unit", micros, `{"v":1000000}`, readsJSON(heldAs[int64](schema.Definition(millis)), false), "", "timestamp-millis in the program"},
	})
	checkWrites(t, sr.TypeAvro, []writeCase{
		{"a time as a time of day", logical("int", "time-millis"), writes(heldAs[time.Time](), false, holder[time.Time]{}), "", `time.Time in Go and time-millis in the schema`},
		{"a duration as a timestamp", millis, writes(heldAs[time.Duration](), false, holder[time.Duration]{}), "", `time.Duration in Go and timestamp-millis in the schema`},
	})
}

func TestADefinitionMustFitItsGoType(t *testing.T) {
	t.Parallel()
	short := avroRecord("cancelled", idField)
	long := avroRecord("placed", idField+","+nameField)
	checkWrites(t, sr.TypeAvro, []writeCase{
		{"it lacks a field", short, writes(schema.Avro[cancelled](schema.Definition(short)), false, cancelled{"1", "late"}), "", `field "reason" of the Go type is not in`},
		{"the Go type lacks a field", long, writes(schema.Avro[placed](schema.Definition(long)), false, placed{"1"}), "", `start: schema_test.placed in subject "t-value"`},
	})
}

func TestAvroValuesSurviveARepartition(t *testing.T) {
	t.Parallel()
	r := newRegistry(t)
	encode := r.add("in-value", sr.TypeAvro, holding(`["long","bytes",{"type":"fixed","name":"D","size":2,"logicalType":"decimal","precision":4,"scale":2}]`))
	var seen []string
	in := topology.NewTopic("in", serde.String, heldAs[any]())
	top := topology.New()
	top.From(in).Repartition("again").Peek(func(h holder[any]) { seen = append(seen, fmt.Sprintf("%T %v", h.V, h.V)) })
	d := streamtest.New(t, top, streamtest.SchemaRegistry(r.to))
	for _, text := range []string{`9007199254740993`, `"\u00ff"`, `12.5`} {
		data := encode(`{"v":` + text + `}`)
		_, err := readsJSON(in.Value, false)(r, data) // it waits for the registry
		must(t, cmp.Or(err, d.Input(in).SendRaw([]byte("k"), data, d.Now())))
	}
	if got, want := strings.Join(seen, ", "), "int64 9007199254740993, []uint8 [255], *big.Rat 25/2"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}

	type login struct {
		Token string `avro:"token" json:"-"`
	}
	top = topology.New()
	top.From(topology.NewTopic("in", serde.String, schema.Avro[login]())).Repartition("again").Peek(func(login) {})
	_, err := top.Build()
	wantError(t, err, "field \"token\" has the tag `json:\"-\"`")
}

// Confluent's serializers write no length if the whole schema is bytes.
func TestAvroBytesHaveNoLength(t *testing.T) {
	t.Parallel()
	r := newRegistry(t)
	produced := r.add("t-value", sr.TypeAvro, `"bytes"`)(`"\u0004hi"`)
	s := serde.Bind(schema.Avro[[]byte](), serde.Place{Topic: "t", Registry: r.to})
	written, err := patiently(t, func() ([]byte, error) { return s.Append(nil, []byte("\x04hi")) })
	must(t, err)
	read, err := patiently(t, func() ([]byte, error) { return s.Decode(written) })
	if want := "\x00\x00\x00\x00\x01\x04hi"; string(produced) != want || string(written) != want || string(read) != "\x04hi" {
		t.Errorf("produced %q, wrote %q, and read %q with %v", produced, written, read, err)
	}
}
