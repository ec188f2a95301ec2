package fastjson

import (
	"bytes"
	"encoding/json"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"math/big"
	"math/rand/v2"
	"net/netip"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/leatlog/leat/topology/serde"
)

type (
	// event is a typical record of about 300 bytes.
	event struct {
		ID       string    `json:"id"`
		User     string    `json:"user"`
		Kind     string    `json:"kind"`
		URL      string    `json:"url"`
		Quantity int       `json:"quantity"`
		Session  int64     `json:"session"`
		Price    float64   `json:"price"`
		Time     time.Time `json:"time"`
		Device   device    `json:"device"`
		Tags     []string  `json:"tags"`
	}
	device struct {
		OS      string `json:"os"`
		Version string `json:"version"`
		Mobile  bool   `json:"mobile"`
	}
	// tree is recursive, and embeds a struct that is not exported.
	tree struct {
		Next *tree `json:",omitempty"`
		device
		Children []tree
		Labels   map[label]tree
		Any      any
		Ignored  int `json:"-"`
	}
	label string
	// odd has the structs for which encoding/json has special rules.
	odd struct {
		Shadows struct {
			device
			OS int `json:"os"`
		}
		EmbedsPointer struct{ *Exported }
		EmbedsNamed   struct {
			Exported `json:"named"`
		}
		EmbedsTime struct{ time.Time }
		EmbedsText struct{ label }
		Cases      struct{ Ab, AB int }
		Zeroer     struct {
			Z zeroer `json:",omitzero"`
		}
	}
	Exported struct{ A int }
	zeroer   int
	// shout is a string with its own methods.
	shout string
)

func (z zeroer) IsZero() bool { return z == 1 }

func (s *shout) MarshalText() ([]byte, error) { return []byte(strings.ToUpper(string(*s))), nil }

func (s *shout) UnmarshalText(text []byte) error {
	*s = shout(text) + "!"
	return nil
}

const eventJSON = `{"id":"7f9c2ba4-e88f-4d1a-9b3c-5a6e7d8c9f01","user":"user-482913","kind":"purchase",` +
	`"url":"https://shop.example.com/products/4711","quantity":3,"session":9007199254740,"price":129.95,` +
	`"time":"2026-03-14T15:09:26.535Z","device":{"os":"android","version":"14.2.1","mobile":true},"tags":["sale","spring","returning"]}`

var (
	declaredTypes = []reflect.Type{reflect.TypeFor[event](), reflect.TypeFor[tree](), reflect.TypeFor[odd](), reflect.TypeFor[struct{}]()}
	leafValues    = []any{
		"", 0, label(""), shout(""), int8(0), uint8(0), uint16(0), int32(0), uint64(0), uintptr(0), 0.0, float32(0), false, time.Time{}, time.Second,
		big.Int{}, netip.Addr{}, json.Number(""), json.RawMessage{}, []any{}, zeroer(0),
	}
	// oddJSON has values and fragments on which decoders tend to differ.
	oddJSON = []string{
		"null", "true", "false", "tru", "0", "-0", "-0.0", "01", "-", "+1", "1.", ".5", "1e", "1.0", "1E+2", "-1", "127", "128", "-128", "-129", "256", "65536",
		"9223372036854775807", "9223372036854775808", "-9223372036854775808", "-9223372036854775809", "36893488147419103232",
		"18446744073709551615", "18446744073709551616", "16777217", "0.1", "1_0", "0x1",
		"1e-6", "0.00000099", "1e-7", "1e20", "1e21", "3.4028236e38", "1e-400", "1e400", "NaN",
		`""`, `"12"`, `"AQ=="`, `"é😀\ufffd"`, `"\ud83d\ude00"`, `"\ud800"`, `"\ud800\u0041"`, `"\udc00\ud800"`, `"\u+123"`, `"\u00E9\u0000\u001f\u007f"`,
		`"\"\\\/\b\f\n\r\t"`, `"\'"`, `"<&>\u2028\u2029"`, "\"\xff\"", "\"\xed\xa0\x80\"", "\"\n\"", "\"12345678\x1f12345678\"",
		`"2026-03-14T15:09:26+01:00"`, `"2026-03-14T5:09:26,5Z"`, `"2026-03-14T15:09:26+24:00"`, `"2026-02-30T00:00:00Z"`, `"2026-03-14T15:09:26\u005a"`,
		"[]", "[ ]", "[1,]", "[,1]", "[1 2]", `[1,"a",[{}],null]`, "{}", "{ }", `{"a":1,}`, `{"a"}`, `{1:1}`, `{"b":1,"a":2,"a":3}`, `{"ſ":1,"K":2,"\u0041":3}`,
		"", " ", "\t\r\n", "\f", "\x00", "\ufeff", ",", ":", `"`, `\`, "]", "}",
	}
)

func pick[T any](r *rand.Rand, from ...T) T { return from[r.IntN(len(from))] }

// typeNumber returns one of declaredTypes, or a random type that depends only on n.
func typeNumber(n int) reflect.Type {
	if n < len(declaredTypes) {
		return declaredTypes[n]
	}
	return randomType(rand.New(rand.NewPCG(uint64(n), 0)), 3)
}

func randomType(r *rand.Rand, depth int) reflect.Type {
	switch r.IntN(1 + 9*min(depth, 1)) {
	case 0, 1:
		return reflect.TypeOf(pick(r, leafValues...))
	case 2:
		return reflect.PointerTo(randomType(r, depth-1))
	case 3, 4:
		return reflect.SliceOf(randomType(r, depth-1))
	case 5:
		return reflect.ArrayOf(r.IntN(3), randomType(r, depth-1))
	case 6:
		return reflect.MapOf(reflect.TypeOf(pick(r, leafValues[:4]...)), randomType(r, depth-1))
	}
	fields := make([]reflect.StructField, r.IntN(5))
	for i := range fields {
		tag := pick(r, "", "", "", ",omitempty", ",omitempty", ",omitzero", ",omitzero", "x_y,omitempty,omitzero", "s", ",string", "<é", "-")
		fields[i] = reflect.StructField{Name: "SKAB"[i : i+1], Type: randomType(r, depth-1), Tag: reflect.StructTag(`json:"` + tag + `"`)}
	}
	return reflect.StructOf(fields)
}

// randomJSON returns text that usually fits a type.
func randomJSON(r *rand.Rand, t reflect.Type, depth int) string {
	if depth == 0 || r.IntN(12) == 0 {
		return pick(r, oddJSON...)
	}
	var parts []string
	switch kind := t.Kind(); {
	case t == reflect.TypeFor[time.Time]():
		return pick(r, `"2026-03-14T15:09:26.5-07:30"`, `"0001-01-01T00:00:00Z"`)
	case kind == reflect.Pointer:
		return randomJSON(r, t.Elem(), depth)
	case kind == reflect.Slice || kind == reflect.Array:
		for range r.IntN(6) {
			parts = append(parts, randomJSON(r, t.Elem(), depth-1))
		}
		return "[" + strings.Join(parts, pick(r, ",", " , ")) + "]"
	case kind == reflect.Map:
		for range r.IntN(4) {
			parts = append(parts, fmt.Sprintf(`"%d":%s`, r.IntN(12), randomJSON(r, t.Elem(), depth-1)))
		}
	case kind == reflect.Struct:
		for _, f := range reflect.VisibleFields(t) {
			name, _, _ := strings.Cut(f.Tag.Get("json"), ",")
			for range pick(r, 0, 0, 1, 1, 1, 1, 1, 2) {
				name := pick(r, name, f.Name, f.Name, strings.ToLower(f.Name), "_"+f.Name)
				parts = append(parts, fmt.Sprintf("%q%s%s", name, pick(r, ":", " : "), randomJSON(r, f.Type, depth-1)))
			}
		}
	case kind == reflect.Bool:
		return pick(r, "true", "false")
	case kind == reflect.String:
		return pick(r, `"a"`, `"more than eight bytes"`, `"ü\u0026"`)
	default:
		return pick(r, "0", "1", "42")
	}
	return "{" + strings.Join(parts, ",") + "}"
}

// agrees checks that encoding/json accepts what the fast decoder accepts, with the same value.
func agrees(t *testing.T, typ reflect.Type, src []byte) {
	t.Helper()
	got := reflect.New(typ).Interface()
	want := reflect.New(typ).Interface()
	reused := bytes.Clone(src)
	if !decode(reused, got) {
		return
	}
	clear(reused) // as the engine does
	if err := json.Unmarshal(src, want); err != nil || (!reflect.DeepEqual(got, want) && !repeatsAField(src)) {
		t.Errorf("%v: decoding %.300q gave %+v, want %+v, %v", typ, src, reflect.ValueOf(got).Elem(), reflect.ValueOf(want).Elem(), err)
	}
}

// repeatsAField reports whether an object in valid JSON has two names that match the same field.
func repeatsAField(src []byte) bool {
	d := jsontext.NewDecoder(bytes.NewReader(bytes.ToLower(bytes.ToUpper(src))), jsontext.AllowInvalidUTF8(true))
	_, err := d.ReadValue()
	return errors.Is(err, jsontext.ErrDuplicateName)
}

// FuzzDecode compares the fast decoder with encoding/json, for many types.
func FuzzDecode(f *testing.F) {
	f.Add(uint16(0), []byte(eventJSON))
	r := rand.New(rand.NewPCG(1, 2))
	types := make([]reflect.Type, 512)
	for n := range types {
		types[n] = typeNumber(n)
		if n < 64 {
			f.Add(uint16(n), []byte(randomJSON(r, types[n], 4)))
		}
	}
	f.Fuzz(func(t *testing.T, n uint16, src []byte) { agrees(t, types[int(n)%len(types)], src) })
}

func TestAgreesForRandomTypes(t *testing.T) {
	r := rand.New(rand.NewPCG(3, 4))
	for n := range 600 {
		typ := typeNumber(n)
		inputs := 20
		if n < len(declaredTypes) {
			inputs = 1000
		}
		for range inputs {
			src := randomJSON(r, typ, 4)
			at := r.IntN(len(src) + 1)
			if r.IntN(4) == 0 {
				src = src[:at] + pick(r, oddJSON...) + src[min(at+r.IntN(3), len(src)):]
			}
			agrees(t, typ, []byte(src))
		}
	}
}

func TestAgreesForOddValues(t *testing.T) {
	for _, leaf := range append(leafValues, struct{ S, K, A int }{}, map[string]int{}, []int{}) {
		for _, tag := range []reflect.StructTag{`json:"v"`, `json:"v,string"`, `json:"-"`} {
			for _, value := range oddJSON {
				agrees(t, reflect.StructOf([]reflect.StructField{{Name: "V", Type: reflect.TypeOf(leaf), Tag: tag}}), []byte(`{"v":`+value+`}`))
			}
		}
	}
	for n := range len(eventJSON) {
		agrees(t, reflect.TypeFor[event](), []byte(eventJSON[:n]))
	}
	for _, rest := range oddJSON {
		agrees(t, reflect.TypeFor[event](), []byte(eventJSON+rest))
	}
	for _, depth := range []int{9999, 10000, 1_000_000} {
		arrays := strings.Repeat("[", depth) + strings.Repeat("]", depth)
		for _, src := range []string{`{"unknown":` + arrays + `}`, `{"Any":` + arrays + `}`, strings.Repeat(`{"Next":`, depth) + "{}" + strings.Repeat("}", depth)} {
			agrees(t, reflect.TypeFor[tree](), []byte(src))
		}
	}
}

// This is the difference that the comparisons allow. If a new version of the library removes it, consider making it the default.
func TestKnownDifference(t *testing.T) {
	src := []byte(`{"tags":["a"],"tags":[],"tags":[null]}`)
	fast, _ := Serde[event]().Decode(src)
	standard, _ := serde.JSON[event]().Decode(src)
	if !repeatsAField(src) || repeatsAField([]byte(eventJSON)) || fast.Tags[0] != "a" || standard.Tags[0] != "" {
		t.Errorf("the tags are %q and %q", fast.Tags, standard.Tags)
	}
}

func TestReplacesTheDefault(t *testing.T) {
	fast, standard := Serde[event](), serde.JSON[event]()
	if !decode([]byte(eventJSON), new(event)) { // the comparisons would also pass if it rejected everything
		t.Error("the fast decoder rejects an ordinary event")
	}
	e, _ := fast.Decode([]byte(eventJSON))
	if encoded, err := fast.Append(nil, e); string(encoded) != eventJSON || fast.Name() != standard.Name() {
		t.Errorf("%s encodes %s, %v", fast.Name(), encoded, err)
	}
	_, got := fast.Decode([]byte(`{"id":1}`))
	if _, want := standard.Decode([]byte(`{"id":1}`)); !errors.Is(got, serde.ErrFormat) || got.Error() != want.Error() {
		t.Errorf("the error is %v, want %v", got, want)
	}
	if serde.Check(Serde[bytes.Buffer]()) == nil {
		t.Error("the check accepts a struct with an unexported field")
	}
}

func BenchmarkDecode(b *testing.B) {
	for name, s := range map[string]serde.Serde[event]{"fast": Serde[event](), "standard": serde.JSON[event]()} {
		b.Run(name, func(b *testing.B) {
			b.ReportAllocs()
			for src := []byte(eventJSON); b.Loop(); {
				_, _ = s.Decode(src)
			}
		})
	}
}
