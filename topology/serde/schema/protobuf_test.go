package schema_test

import (
	"encoding/json"
	"net/http"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/sr"
	"google.golang.org/protobuf/types/known/fieldmaskpb"
	"google.golang.org/protobuf/types/known/structpb"
	"google.golang.org/protobuf/types/known/typepb"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/leatlog/leat/internal/schema/schemas"
	"github.com/leatlog/leat/topology/serde"
	"github.com/leatlog/leat/topology/serde/schema"
)

func TestProtobufFieldsThatWouldLoseData(t *testing.T) {
	t.Parallel()
	name := schema.Name("shop.M")
	message := func(fields string) string {
		return protoHead + `import "google/type/money.proto"; message M {` + fields + `}`
	}
	int32s := schema.Protobuf[wrapperspb.Int32Value](name)
	int64s := schema.Protobuf[wrapperspb.Int64Value](name)
	strs := schema.Protobuf[wrapperspb.StringValue](name)
	lists := schema.Protobuf[fieldmaskpb.FieldMask](name)
	checkReads(t, sr.TypeProtobuf, []readCase{
		{"a wider field, a small number", message(`int64 v = 1;`), `{"v":-7}`, readsJSON(int32s, false), `{"value":-7}`, ""},
		{"a wider field, a large number", message(`int64 v = 1;`), `{"v":4294967297}`, readsJSON(int32s, false), "", "4294967297 in the schema and 1 in Go"},
		{"an unsigned field", message(`uint64 v = 1;`), `{"v":"18446744073709551615"}`, readsJSON(int64s, false), "", "and -1 in Go"},
		{"a narrower field", message(`int32 v = 1;`), `{"v":-7}`, readsJSON(int64s, false), `{"value":-7}`, ""},
		{"a list for one number", message(`repeated int32 v = 1;`), `{"v":[1,2]}`, readsJSON(int32s, false), "", "is repeated in the schema"},
		{"one string for a list", message(`string v = 1;`), `{"v":"a"}`, readsJSON(lists, false), `{"paths":["a"]}`, ""},
		{"a built-in message for a string", message(`google.type.Money v = 1;`), `{}`, readsJSON(strs, false), "", "has the type string in Go"},
	})
	checkWrites(t, sr.TypeProtobuf, []writeCase{
		{"a small number", message(`int32 v = 1;`), writes(int64s, false, wrapperspb.Int64(-7)), `1 {"v":-7}`, ""},
		{"a large number", message(`int32 v = 1;`), writes(int64s, false, wrapperspb.Int64(1<<32+1)), "", "1 in the schema and 4294967297 in Go"},
		{"a list for one string", message(`string v = 1;`), writes(lists, false, &fieldmaskpb.FieldMask{Paths: []string{"a", "b"}}), "", "is repeated in Go"},
	})
}

func TestProtobufValuesThatWouldChange(t *testing.T) {
	t.Parallel()
	name := schema.Name("shop.M")
	message := func(fields string) string { return protoHead + `message M {` + fields + `}` }
	values := readsJSON(schema.Protobuf[structpb.Value](name), false)
	fields := readsJSON(schema.Protobuf[typepb.Field](name), false)
	notOneof := message(`string string_value = 3; bool bool_value = 4;`)
	shifted := message(`enum K { TYPE_UNKNOWN = 0; TYPE_FLOAT = 1; OTHER = 3; } K kind = 1;`)
	otherDefault := `syntax = "proto2"; package shop; message M { optional int32 value = 1 [default = 5]; }`
	checkReads(t, sr.TypeProtobuf, []readCase{
		{"one field of a oneof", notOneof, `{"string_value":"a"}`, values, `"a"`, ""},
		{"two fields of a oneof", notOneof, `{"string_value":"a","bool_value":true}`, values, "", "are both set"},
		{"a symbol with another number", shifted, `{"kind":"TYPE_FLOAT"}`, fields, "", "is 1 in the schema and 2 in Go"},
		{"a renamed symbol", shifted, `{"kind":"OTHER"}`, fields, `{"kind":3}`, ""},
		{"swapped numbers", message(`string json_name = 4; string name = 10;`), `{}`, fields, "", `number 4 is field "google.protobuf.Field.name" in Go`},
		{"a field with a new number", message(`reserved 1; int64 value = 2;`), `{"value":7}`, readsJSON(schema.Protobuf[wrapperspb.Int32Value](name), false), "",
			"has the number 2 in the schema and 1 in Go"},
		{"such a field without a value", message(`reserved 1; int64 value = 2;`), `{}`, readsJSON(schema.Protobuf[wrapperspb.Int32Value](name), false), `{}`, ""},
		{"another default", otherDefault, `{}`, readsJSON(schema.Protobuf[wrapperspb.Int32Value](name), false), "", `means "5" in the schema and "0" in Go`},
		{"another default that is not needed", otherDefault, `{"value":0}`, readsJSON(schema.Protobuf[wrapperspb.Int32Value](name), false), `{}`, ""},
		{"another common type", protoHead + `import "google/type/decimal.proto"; message M { google.type.Decimal v = 5; }`, `{}`,
			readsJSON(schema.Protobuf[typepb.Type](name), false), "", "is a google.protobuf.SourceContext in Go and a google.type.Decimal"},
	})
}

// Without a package, the full name of a message has no dot, so it also matches the short name of a nested one.
func TestTheFullNameComesFirst(t *testing.T) {
	t.Parallel()
	r := newRegistry(t)
	r.add("t-value", sr.TypeProtobuf, `syntax = "proto3"; message Order { message Customer { string nick = 1; } } message Customer { string name = 1; }`)
	got, err := writes(schema.Protobuf[Customer](schema.Name("Customer")), false, &Customer{Name: "ada"})(r)
	if got != `1 {"name":"ada"}` || err != nil {
		t.Errorf("got %s and %v", got, err)
	}

	type either struct {
		Any  *placed
		Shop *holder[string]
	}
	types := schema.OneOf[either](schema.Avro[placed](schema.Name("H")), heldAs[string]())
	checkReads(t, sr.TypeAvro, []readCase{{"OneOf", holding(`"string"`), `{"v":"a"}`, readsJSON(types, false), `{"Any":null,"Shop":{"V":"a"}}`, ""}})
}

// A registry stores a descriptor as text, in which messages can have other indexes. Readers see only the text.
func TestTheIndexOfAMessageIsThatInTheRegistry(t *testing.T) {
	t.Parallel()
	r := newRegistry(t)
	r.fake.Intercept(func(w http.ResponseWriter, request *http.Request) bool {
		byID := strings.HasPrefix(request.URL.Path, "/schemas/ids/")
		if byID {
			_ = json.NewEncoder(w).Encode(sr.Schema{Type: sr.TypeProtobuf, Schema: protoHead + `message First {} message Customer { string name = 1; }`})
		}
		return byID
	})
	data, err := patiently(t, func() ([]byte, error) {
		return serde.Bind(schema.Protobuf[Customer](schema.Register()), serde.Place{Topic: "t", Registry: r.to}).Append(nil, &Customer{Name: "ada"})
	})
	must(t, err)
	if text, err := patiently(t, func() ([]byte, error) { return schemas.Of(r.to).Decode(data) }); string(text) != `{"name":"ada"}` {
		t.Errorf("a reader gets %s and %v", text, err)
	}
}
