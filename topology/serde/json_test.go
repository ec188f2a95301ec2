package serde

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"math/big"
	"math/rand/v2"
	"net/netip"
	"reflect"
	"strings"
	"testing"
	"time"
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
		Dash     int `json:"-,"`
		Ignored  int `json:"-"`
		hidden   int
	}
	label string
	// odd has the structs that encoding/json must handle.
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
	// shout has methods on a type that the fast path would otherwise handle.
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

// agrees checks that a codec decodes src as encoding/json does, and encodes the result as it does.
func agrees(t *testing.T, c *jsonCodec, src []byte) {
	t.Helper()
	want, reused := reflect.New(c.fast.typ).Interface(), bytes.Clone(src)
	wantErr := json.Unmarshal(src, want)
	got, _, err := c.decode(reused, reflect.New(c.fast.typ).Interface())
	clear(reused) // as the engine does
	if !sameError(err, wantErr) || err == nil && !reflect.DeepEqual(got, want) {
		t.Fatalf("%v: decoding %q gave %+v, %v, want %+v, %v", c.fast.typ, src, got, err, want, wantErr)
	}
	if err == nil {
		encodesAlike(t, c, got, want)
	}
}

func encodesAlike(t *testing.T, c *jsonCodec, got, want any) {
	t.Helper()
	wantText, wantErr := json.Marshal(want)
	text, err := c.append([]byte("before"), got)
	if c.garbled == nil && (!sameError(err, wantErr) || string(text) != "before"+string(wantText)) {
		t.Fatalf("%v: encoding gave %.500q, %v, want %.500q, %v", c.fast.typ, text, err, wantText, wantErr)
	}
}

func sameError(got, want error) bool {
	if got == nil || want == nil {
		return errors.Is(got, want)
	}
	return strings.HasSuffix(got.Error(), want.Error())
}

// FuzzJSON compares the fast path with encoding/json, for many types.
func FuzzJSON(f *testing.F) {
	const types = 512
	f.Add(uint16(0), []byte(eventJSON))
	r, codecs := rand.New(rand.NewPCG(1, 2)), make([]*jsonCodec, types)
	for n := range codecs {
		if codecs[n] = newJSONCodec(typeNumber(n)); n < 64 {
			f.Add(uint16(n), []byte(randomJSON(r, codecs[n].fast.typ, 4)))
		}
	}
	f.Fuzz(func(t *testing.T, n uint16, src []byte) {
		agrees(t, codecs[n%types], src)
		// Decoding never gives invalid UTF-8, NaN, or a time that RFC 3339 cannot express.
		var bits uint64
		for _, b := range src {
			bits = bits<<8 | uint64(b)
		}
		e := &event{ID: string(src), Price: math.Float64frombits(bits), Time: time.Unix(int64(bits)>>25, 0).In(time.FixedZone("", int(n)*2))}
		encodesAlike(t, codecs[0], e, e)
	})
}

func TestJSONAgreesForRandomTypes(t *testing.T) {
	r := rand.New(rand.NewPCG(3, 4))
	for n := range 600 {
		c, inputs := newJSONCodec(typeNumber(n)), 20
		if n < len(declaredTypes) {
			inputs = 1000
		}
		for range inputs {
			src := randomJSON(r, c.fast.typ, 4)
			if at := r.IntN(len(src) + 1); r.IntN(4) == 0 {
				src = src[:at] + pick(r, oddJSON...) + src[min(at+r.IntN(3), len(src)):]
			}
			agrees(t, c, []byte(src))
		}
	}
}

func TestJSONAgreesForOddValues(t *testing.T) {
	for _, leaf := range append(leafValues, struct{ S, K, A int }{}, map[string]int{}, []int{}) {
		for _, tag := range []reflect.StructTag{`json:"v"`, `json:"v,omitempty"`, `json:"v,omitzero"`, `json:"-"`} {
			c := newJSONCodec(reflect.StructOf([]reflect.StructField{{Name: "V", Type: reflect.TypeOf(leaf), Tag: tag}}))
			for _, value := range oddJSON {
				agrees(t, c, []byte(`{"v":`+value+`}`))
			}
		}
	}
	c := newJSONCodec(reflect.TypeFor[event]())
	for n := range len(eventJSON) {
		agrees(t, c, []byte(eventJSON[:n]))
	}
	for _, rest := range oddJSON {
		agrees(t, c, []byte(eventJSON+rest))
	}
	for _, e := range []*event{{ID: "\xff"}, {Price: math.NaN()}, {Price: math.Inf(-1)}, {Time: time.Unix(1<<40, 0)}} {
		encodesAlike(t, c, e, e)
	}
}

func TestJSONAgreesForDeepValues(t *testing.T) {
	c := newJSONCodec(reflect.TypeFor[tree]())
	for _, depth := range []int{maxJSONDepth / 2, maxJSONDepth, 9999, 10000} {
		arrays := strings.Repeat("[", depth) + strings.Repeat("]", depth)
		agrees(t, c, []byte(`{"unknown":`+arrays+`}`))
		agrees(t, c, []byte(`{"Any":`+arrays+`}`))
		agrees(t, c, []byte(strings.Repeat(`{"Next":`, depth)+"{}"+strings.Repeat("}", depth)))
		deep := &tree{Next: &tree{Any: json.RawMessage(arrays)}}
		encodesAlike(t, c, deep, deep)
	}
	cycle := &tree{hidden: 1}
	cycle.Next = cycle
	encodesAlike(t, c, cycle, cycle)
}

// The comparisons would also pass if the fast path always gave up.
func TestOrdinaryJSONTakesTheFastPath(t *testing.T) {
	for src, typ := range map[string]reflect.Type{
		eventJSON: reflect.TypeFor[event](),
		"{\n  \"Tags\": [], \"new\": {\"a\": [1.5e3, null]}, \"URL\": \"/?ü\\u0026\\ud83d\\ude00\", \"id\": null\n}\n": reflect.TypeFor[*event](),
		`{"os":"a","Next":{"Labels":{"b":{}}},"Any":[1]}`:                                                              reflect.TypeFor[tree](),
	} {
		fast, v := jsonTypes{}.describe(typ), reflect.New(typ).Elem()
		if !fast.decode(&jsonScanner{src: []byte(src)}, v.Addr().UnsafePointer()) {
			t.Errorf("the fast path did not decode %s", src)
		} else if _, ok := fast.encode(nil, v); !ok {
			t.Errorf("the fast path did not encode %s", src)
		}
	}
}

func TestJSONValuesShareNoMemory(t *testing.T) {
	s := JSON[event]()
	encoded, _ := s.Append(nil, event{ID: "a"})
	if _, _ = s.Append(nil, event{ID: "b"}); !bytes.HasPrefix(encoded, []byte(`{"id":"a",`)) {
		t.Errorf("the next call has changed an encoding: %s", encoded)
	}
	first, _ := s.Decode([]byte(`{"id":"a","tags":["b"]}`))
	_, _ = s.Decode([]byte(`{"user":"c","tags":["d"],`))
	second, _ := s.Decode([]byte(`{"tags":["e"]}`))
	if got, want := []event{first, second}, []event{{ID: "a", Tags: []string{"b"}}, {Tags: []string{"e"}}}; !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

func BenchmarkJSON(b *testing.B) {
	s, src := JSON[event](), []byte(eventJSON)
	e, _ := s.Decode(src)
	dst := make([]byte, 0, 512)
	run := func(name string, f func()) {
		b.Run(name, func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				f()
			}
		})
	}
	run("decode/serde", func() { _, _ = s.Decode(src) })
	run("decode/standard", func() { _ = json.Unmarshal(src, new(event)) })
	run("encode/serde", func() { _, _ = s.Append(dst, e) })
	run("encode/serde-without-buffer", func() { _, _ = s.Append(nil, e) })
	run("encode/standard", func() { _, _ = json.Marshal(&e) })
}
