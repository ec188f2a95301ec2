package shape_test

import (
	"encoding/json"
	"math/big"
	"reflect"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/structpb"
	"google.golang.org/protobuf/types/known/timestamppb"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/leatlog/leat/internal/plan/shape"
)

type (
	one   struct{ A int }
	same  struct{ A int64 }
	other struct{ B int }
	two   struct{ A, B int }
	tree  struct {
		Children []tree
		A        int
	}
	otherTree struct {
		Children []*otherTree
		B        int
	}
	nested map[string]nested
	// Loop embeds itself.
	Loop struct {
		*Loop
		A int
	}
	money      struct{ Cents int }
	otherMoney struct{ Euros int }
	level      int
	rank       int
	ticket     struct{ number int }
	voucher    struct{ number int }
)

func (money) MarshalJSON() ([]byte, error)       { return nil, nil }
func (*otherMoney) MarshalJSON() ([]byte, error) { return nil, nil }
func (level) MarshalText() ([]byte, error)       { return nil, nil }

func (rank) AppendText(b []byte) ([]byte, error)      { return b, nil }
func (t ticket) AppendText(b []byte) ([]byte, error)  { return append(b, byte(t.number)), nil }
func (v voucher) AppendText(b []byte) ([]byte, error) { return append(b, byte(v.number)), nil }

// changes compares two types. The old shape passes through JSON, as in a manifest. Changes that misread values begin with "!".
func changes(t *testing.T, serde string, old, new any, renamed bool) string {
	var was shape.Shape
	encoded, err := json.Marshal(shape.Of(reflect.TypeOf(old), serde))
	if err != nil || json.Unmarshal(encoded, &was) != nil {
		t.Fatalf("the shape of %T does not survive JSON: %v", old, err)
	}
	var texts []string
	for _, c := range shape.Compare(was, shape.Of(reflect.TypeOf(new), serde), renamed) {
		texts = append(texts, map[bool]string{true: "!"}[c.Misreads]+c.Text)
	}
	return strings.Join(texts, "; ")
}

type change struct {
	old, new any
	want     string
}

func expect(t *testing.T, serde string, list ...change) {
	t.Helper()
	for _, c := range list {
		if got := changes(t, serde, c.old, c.new, false); got != c.want {
			t.Errorf("%s, from %T to %T:\n got %s\nwant %s", serde, c.old, c.new, got, c.want)
		}
		if got := changes(t, serde, c.new, c.new, false); got != "" {
			t.Errorf("%s: %T differs from itself: %s", serde, c.new, got)
		}
	}
}

const renamedA = `!field "A" was removed or renamed; field "B" is new`

func TestStructureOfJSON(t *testing.T) {
	expect(t, "pointer(json(T))",
		change{one{}, same{}, ""},
		change{&one{}, one{}, ""},
		change{one{}, two{}, `field "B" is new`},
		change{two{}, one{}, `!field "B" was removed or renamed`},
		change{one{}, other{}, renamedA},
		change{two{}, struct{ B, A int }{}, "the type has its fields in a different order"},
		change{one{}, struct{ A string }{}, `!field "A" changed from int64 to string`},
		change{one{}, struct{ A *int }{}, ""},
		change{struct{ A []*int }{}, struct{ A []int }{}, `!field "A" changed from []*int64 to []int64`},
		change{one{}, []one{}, "!the type changed from shape_test.one to []shape_test.one"},
		change{[3]int{}, [2]int{}, "!the type changed from [3]int64 to [2]int64"},
		change{[]byte{}, []int8{}, "!the type changed from bytes to []int8"},
		change{map[string]int{}, map[int]int{}, "!the type changed from map[string]int64 to map[int64]int64"},
		change{map[string][]one{}, map[string][]other{}, renamedA},
		change{struct{ In one }{}, struct{ In two }{}, `field "In.B" is new`},
		change{two{}, struct {
			one
			B      int
			hidden int
		}{}, ""},
		change{struct{ one }{}, struct{ One one }{}, `!field "A" was removed or renamed; field "One" is new`},
		change{tree{}, otherTree{}, renamedA},
		change{one{}, Loop{}, ""},
		change{map[string]any{}, nested{}, "!the type changed from map[string]any to map[string]itself"},
		// Two structs with one name.
		change{struct{ X, Y one }{}, struct {
			X struct{ A int }
			Y struct{ B int }
		}{}, `!field "Y.A" was removed or renamed; field "Y.B" is new`},
	)
}

func TestTags(t *testing.T) {
	tagged := func(name, tag string) any {
		field := reflect.StructField{Name: name, Type: reflect.TypeFor[int](), Tag: reflect.StructTag(tag)}
		return reflect.Zero(reflect.StructOf([]reflect.StructField{field})).Interface()
	}
	expect(t, "json(T)",
		change{one{}, tagged("B", `json:"A" db:"b"`), ""},
		change{one{}, tagged("A", `json:"B"`), renamedA},
		change{one{}, tagged("A", `json:"a"`), `field "A" is now written as "a"`},
		change{one{}, tagged("A", `json:"-"`), `!field "A" was removed or renamed`},
		change{one{}, tagged("A", `json:",omitempty"`), `field "A" has different options for empty values`},
		change{one{}, tagged("A", `json:",string"`), `!field "A" changed from int64 to quoted int64`},
	)
	expect(t, "avro(T)",
		change{tagged("A", `avro:"a"`), tagged("B", `avro:"a" json:"b"`), ""},
		change{tagged("A", `avro:"a"`), tagged("A", `avro:"A"`), `!field "a" was removed or renamed; field "A" is new`},
	)
	expect(t, "my-codec",
		change{one{}, other{}, renamedA},
		change{tagged("A", `json:"a"`), tagged("A", `json:"b"`), `!field "A/a" was removed or renamed; field "A/b" is new`},
		change{0, level(0), ""},
	)
}

func TestTypesThatEncodeThemselves(t *testing.T) {
	expect(t, "json(T)",
		change{time.Time{}, big.Int{}, "!the type changed from custom time.Time to custom big.Int"},
		change{struct{ Cents int }{}, money{}, "!the type changed from struct to custom shape_test.money"},
		change{money{}, otherMoney{}, `!field "Cents" was removed or renamed; field "Euros" is new`},
		change{0, level(0), "!the type changed from int64 to custom int64"},
		change{map[int]int{}, map[level]int{}, "!the type changed from map[int64]int64 to map[text]int64"},
		change{struct{ T time.Time }{}, struct{ T *time.Time }{}, ""},
		change{ticket{}, voucher{}, "!the type changed from custom shape_test.ticket to custom shape_test.voucher"},
		change{map[int]int{}, map[rank]int{}, "!the type changed from map[int64]int64 to map[text]int64"},
		change{0, rank(0), ""}, // as Leat 0.2 described it
	)
	if got := changes(t, "json(T)", time.Time{}, big.Int{}, true); got != "" {
		t.Errorf("a copy of a type under another name: %s", got)
	}
}

func TestProtobuf(t *testing.T) {
	expect(t, "proto(T)",
		change{&timestamppb.Timestamp{}, &durationpb.Duration{}, ""},
		change{&wrapperspb.Int64Value{}, &durationpb.Duration{}, `field "nanos" is new`}, // field 1 has another name
		change{&durationpb.Duration{}, &wrapperspb.StringValue{}, `!field "seconds" changed from int64 to string; !field "nanos" was removed or renamed`},
		change{&structpb.Struct{}, &structpb.ListValue{}, `!field "fields" changed from map[string]google.protobuf.Value to []google.protobuf.Value`},
	)
}

func TestSum(t *testing.T) {
	sum := func(v any) uint32 { return shape.Of(reflect.TypeOf(v), "json(T)").Sum() }
	if sum(one{}) != sum(same{}) {
		t.Error("the sum depends on the name of the type")
	}
	seen := map[uint32]any{}
	for _, v := range []any{one{}, other{}, two{}, []one{}, tree{}, otherTree{}, nested{}, money{}, otherMoney{}, struct{ A string }{}} {
		if earlier, ok := seen[sum(v)]; ok {
			t.Errorf("%T and %T have the same sum", earlier, v)
		}
		seen[sum(v)] = v
	}
}
