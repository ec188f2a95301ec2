package avro

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"os/exec"
	"reflect"
	"runtime"
	"strings"
	"testing"

	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/internal/testenv/thirdparty"
)

type (
	deposited = x[int64]
	withdrawn x[int64]
	payload   struct {
		Deposited *deposited
		Out       *withdrawn
	}
	onlyDeposits struct {
		In    *deposited `avro:"bank.Deposited"`
		Other string
	}
	anyMap = map[string]any
)

func recordWith(name, field string) string {
	return `{"type":"record","name":"` + name + `","fields":[{"name":"x","type":` + field + `}]}`
}

var (
	deposit  = recordWith("bank.Deposited", `"long"`)
	envelope = recordWith("Event", `["null",`+deposit+`,`+recordWith("bank.Withdrawn", `"long"`)+`]`)
)

func TestUnionsOfEvents(t *testing.T) {
	namesakes := `[` + deposit + `,` + recordWith("shop.Deposited", `"long"`) + `]`
	labeled := anyMap{"bank.Withdrawn": anyMap{"x": int64(1)}}
	for _, c := range []struct {
		schema                string
		data                  []byte
		want                  any
		readError, writeError string
	}{
		{schema: envelope, data: []byte{2, 2}, want: x[payload]{payload{Deposited: &deposited{1}}}},
		{schema: envelope, data: []byte{4, 2}, want: x[*payload]{&payload{Out: &withdrawn{1}}}},
		{schema: envelope, data: []byte{0}, want: x[*payload]{}},
		{schema: envelope, data: []byte{0}, want: x[payload]{}, readError: "make it a pointer"},
		{schema: envelope, data: []byte{4, 2}, want: x[onlyDeposits]{onlyDeposits{Other: "bank.Withdrawn"}}, writeError: "set exactly one"},
		{schema: envelope, data: []byte{4, 2}, want: x[struct{ Deposited *deposited }]{}, readError: "has no pointer"},
		{schema: envelope, data: []byte{4, 2}, want: x[struct{ A, B *withdrawn }]{}, readError: "and so does A"},
		{schema: envelope, data: []byte{4, 2}, want: x[any]{labeled}},
		{schema: envelope, data: []byte{4, 2}, want: x[*anyMap]{&labeled}},
		{schema: envelope, data: []byte{4, 2}, want: x[map[string]int64]{}, readError: "a pointer for each"},
		{schema: deposit, data: []byte{2}, want: payload{Deposited: &deposited{1}}, writeError: `"Out" of the Go type is not in the schema`},
		{schema: namesakes, data: []byte{2, 2}, want: payload{}, readError: "put the full name"},
		{schema: namesakes, data: []byte{0, 2}, want: onlyDeposits{In: &deposited{1}}},
		{schema: recordWith("R", `["null",`+deposit+`]`), data: []byte{2, 2}, want: x[any]{anyMap{"x": int64(1)}}},
		{schema: recordWith("R", `["string",`+suit+`]`), data: []byte{2, 2}, want: x[any]{anyMap{"Suit": "B"}}},
	} {
		schema := parse(t, c.schema)
		got := reflect.New(reflect.TypeOf(c.want))
		err := schema.Decoder(got.Type().Elem(), Options{})(c.data, got.Interface())
		if c.readError != "" {
			if !strings.Contains(fmt.Sprint(err), c.readError) {
				t.Errorf("reading a %T returns %v, want %q", c.want, err, c.readError)
			}
			continue
		}
		if err != nil || !reflect.DeepEqual(got.Elem().Interface(), c.want) {
			t.Errorf("%x is read as %#v with %v, want %#v", c.data, got.Elem(), err, c.want)
		}
		data, err := encodeValue(schema, c.want)
		wrongData := c.writeError == "" && !bytes.Equal(data, c.data)
		if wrongData || !strings.Contains(fmt.Sprint(err), c.writeError) {
			t.Errorf("%#v is written as %x with %v", c.want, data, err)
		}
	}
}

// fastavro reads a deposit, and answers with a withdrawal of the same amount.
func TestUnionsWithFastavro(t *testing.T) {
	python := exec.CommandContext(t.Context(), thirdparty.Python(t), "-c", `
import json, sys, fastavro
schema = fastavro.parse_schema(json.loads(sys.argv[1]))
name, event = fastavro.schemaless_reader(sys.stdin.buffer, schema, return_record_name=True)["x"]
assert name == "bank.Deposited", name
fastavro.schemaless_writer(sys.stdout.buffer, schema, {"x": ("bank.Withdrawn", event)})`, envelope)
	schema := parse(t, envelope)
	data, err := encodeValue(schema, x[payload]{payload{Deposited: &deposited{1250}}})
	if err != nil {
		t.Fatal(err)
	}
	python.Stdin = bytes.NewReader(data)
	python.Stderr = t.Output()
	answer, err := python.Output()
	if err != nil {
		t.Fatal(err)
	}
	var got x[payload]
	err = schema.Decoder(reflect.TypeOf(got), Options{})(answer, &got)
	if err != nil || !reflect.DeepEqual(got.X, payload{Out: &withdrawn{1250}}) {
		t.Errorf("got %+v and %v", got, err)
	}
}

// Each array has 64 KB of items that take one byte each.
func TestMemoryFollowsTheSizeOfTheData(t *testing.T) {
	slow.Extra(t)
	const items = 64 << 10
	data := append(binary.AppendVarint(nil, items), make([]byte, items+1)...)
	nested := `"int"`
	for i := range 30 {
		nested = recordWith(fmt.Sprint("R", i), nested)
	}
	type large struct {
		X      int            `avro:"x"`
		Buffer [16 << 10]byte `avro:"-"`
	}
	for _, c := range []struct {
		item string
		to   any
		want error
	}{
		{nested, new(any), errMemory},
		{point, new([]large), errMemory},
		{point, new([]*large), errMemory},
		{point, new([]x[int]), nil},
		{point, new(any), nil},
		{`{"type":"map","values":"int"}`, new(any), nil},
	} {
		decode := parse(t, `{"type":"array","items":`+c.item+`}`).Decoder(reflect.TypeOf(c.to).Elem(), Options{})
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		err := decode(data, c.to)
		runtime.ReadMemStats(&after)
		mebibytes := (after.TotalAlloc - before.TotalAlloc) >> 20
		t.Logf("a %T takes %d MiB", c.to, mebibytes)
		if !errors.Is(err, c.want) || mebibytes > 64 {
			t.Errorf("%.60s into a %T allocates %d MiB and returns %v, want %v", c.item, c.to, mebibytes, err, c.want)
		}
	}
}
