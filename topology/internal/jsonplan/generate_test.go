package jsonplan

import (
	"cmp"
	"encoding/json"
	"fmt"
	"math"
	"math/big"
	"math/rand/v2"
	"net/netip"
	"reflect"
	"strings"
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
		EmbedsHidden struct {
			device `json:"hidden"`
		}
		// OuterWins has two names that differ only in case. The outer field is declared last, but is tried first.
		OuterWins struct {
			Exported
			Outer int `json:"a"`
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
	nested   []nested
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
		"", 0, label(""), shout(""), int8(0), uint8(0), int16(0), uint16(0), int32(0), uint32(0), uint64(0), uintptr(0), 0.0, float32(0), false,
		time.Time{}, time.Second, big.Int{}, netip.Addr{}, json.Number(""), json.RawMessage{}, []any{}, zeroer(0), nested{}, 0i,
		big.Rat{}, new(big.Rat),
	}
	// oddJSON has values and fragments on which decoders tend to differ.
	oddJSON = []string{
		"null", "true", "false", "tru", "0", "-0", "-0.0", "01", "-", "+1", "1.", ".5", "1e", "1.0", "1E+2", "-1",
		"127", "128", "-128", "-129", "255", "256", "32767", "32768", "-32768", "-32769", "65535", "65536",
		"2147483647", "2147483648", "-2147483648", "-2147483649", "4294967295", "4294967296", "-01", "- 1",
		"9223372036854775807", "9223372036854775808", "-9223372036854775808", "-9223372036854775809", "36893488147419103232",
		"18446744073709551615", "18446744073709551616", "16777217", "0.1", "1_0", "0x1",
		"1e-6", "0.00000099", "1e-7", "1e20", "1e21", "3.4028236e38", "1e-400", "1e400", "NaN",
		`""`, `"12"`, `"AQ=="`, `"é😀\ufffd"`, `"\ud83d\ude00"`, `"\ud800"`, `"\ud800\u0041"`,
		`"\udc00\ud800"`, `"\u+123"`, `"\u00E9\u0000\u001f\u007f"`,
		`"\"\\\/\b\f\n\r\t"`, `"\'"`, `"<&>\u2028\u2029"`, "\"\xff\"", "\"\xed\xa0\x80\"", "\"\n\"", "\"12345678\x1f12345678\"",
		`"2026-03-14T15:09:26+01:00"`, `"2026-03-14T5:09:26,5Z"`, `"2026-03-14T15:09:26+24:00"`,
		`"2026-02-30T00:00:00Z"`, `"2026-03-14T15:09:26\u005a"`,
		`"99/100"`, `"-1/3"`, `"2/4"`, `"3/1"`, `"0"`, `"-0"`, `"0/5"`, `"1/0"`, `"010/3"`, `"1/010"`, `"1/-2"`, `"1/"`, `"/2"`, `"1/2/3"`,
		`"1/2 "`, `"1.5"`, `"-9223372036854775807/2"`, `"-9223372036854775808"`, `"1/9223372036854775808"`, `"36893488147419103232/3"`,
		"[]", "[ ]", "[1,]", "[,1]", "[1 2]", `[1,"a",[{}],null]`,
		"{}", "{ }", `{"a":1,}`, `{"a"}`, `{1:1}`, `{"b":1,"a":2,"a":3}`, `{"ſ":1,"K":2,"\u0041":3}`,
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
	return randomStruct(r, depth)
}

func randomStruct(r *rand.Rand, depth int) reflect.Type {
	names := []string{"S", "K", "A", "B", "Ab", "AB", "Long_name"}
	fields := make([]reflect.StructField, r.IntN(6))
	for i, name := range r.Perm(len(names))[:len(fields)] {
		tag := pick(r, "", "", "", "", ",omitempty", ",omitempty", ",omitzero", ",omitzero", "x_y,omitempty,omitzero", "s", "ab", "-")
		if r.IntN(10) == 0 {
			tag = pick(r, ",string", "<é", "-,", "a b", "@a.b/c", "'a'", "a`", ",embed", ",case:strict", ",omitEmpty", ",format:x", "\x7f")
		}
		fields[i] = reflect.StructField{Name: names[name], Tag: reflect.StructTag(fmt.Sprintf("json:%q", tag))}
		fields[i].Anonymous = depth > 1 && r.IntN(6) == 0
		if fields[i].Anonymous {
			embedded := randomStruct(r, depth-1)
			fields[i].Type = pick(r, embedded, embedded, embedded, reflect.PointerTo(embedded))
		} else {
			fields[i].Type = randomType(r, depth-1)
		}
	}
	return reflect.StructOf(fields)
}

// randomJSON returns text that usually fits a type.
func randomJSON(r *rand.Rand, t reflect.Type, depth int) string {
	if depth == 0 || r.IntN(12) == 0 {
		return "null"
	}
	if r.IntN(25) == 0 {
		return pick(r, oddJSON...)
	}
	var parts []string
	switch kind := t.Kind(); {
	case t == reflect.TypeFor[time.Time]():
		return pick(r, `"2026-03-14T15:09:26.5-07:30"`, `"0001-01-01T00:00:00Z"`)
	case t == ratType:
		return fmt.Sprintf(`"%d/%d"`, r.IntN(20)-10, r.IntN(20))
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
			name = cmp.Or(name, f.Name)
			for range pick(r, 0, 0, 1, 1, 1, 1, 1, 1, 2, 3) {
				name := pick(r, name, name, f.Name, strings.ToLower(name), strings.ToUpper(name), "aB", "_"+name)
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

// randomDocument returns randomJSON's text, and sometimes damages it.
func randomDocument(r *rand.Rand, t reflect.Type) []byte {
	text := randomJSON(r, t, 4)
	if r.IntN(4) == 0 {
		at := r.IntN(len(text) + 1)
		text = text[:at] + pick(r, oddJSON...) + text[min(at+r.IntN(3), len(text)):]
	}
	return []byte(text)
}

// randomize fills a value. Unlike decoding, it also produces what JSON can't express, such as NaN and invalid UTF-8.
func randomize(r *rand.Rand, v reflect.Value, depth int) {
	if depth == 0 || !v.CanSet() || r.IntN(6) == 0 {
		return
	}
	switch t := v.Type(); {
	case t == timeType:
		zone := time.FixedZone("", pick(r, 0, 0, 3600, -27000, 3208, 24*3600, -100*3600))
		v.Set(reflect.ValueOf(time.Date(pick(r, 1, 2026, 2026, -1, 10000), 1, 1, 0, 0, 0, pick(r, 0, 1, 5000), time.UTC).In(zone)))
	case t == ratType:
		x := big.NewRat(pick(r, 0, 1, -3, math.MinInt64, r.Int64()), pick[int64](r, 1, 2, 100, math.MaxInt64))
		v.Set(reflect.ValueOf(x.Mul(x, pick(r, x, big.NewRat(1, 1)))).Elem())
	case v.CanInt():
		v.SetInt(pick(r, 1, -1, math.MinInt64, r.Int64()))
	case v.CanUint():
		v.SetUint(r.Uint64())
	case v.CanFloat():
		v.SetFloat(pick(r, math.Copysign(0, -1), math.NaN(), math.Inf(-1), 1e-6, 1e21, r.Float64(), math.Float64frombits(r.Uint64())))
	case t.Kind() == reflect.Bool:
		v.SetBool(true)
	case t.Kind() == reflect.String:
		v.SetString(pick(r, "a", "\u2028", "\uffff", "😀", string(rune(r.IntN(256))), pick(r, oddJSON...)))
	case t.Kind() == reflect.Interface:
		v.Set(randomValue(r, reflect.TypeOf(pick(r, leafValues...)), depth-1))
	case t.Kind() == reflect.Pointer:
		v.Set(randomValue(r, t.Elem(), depth).Addr())
	case t.Kind() == reflect.Slice:
		v.Set(reflect.MakeSlice(t, 0, 0))
		for range r.IntN(3) {
			v.Set(reflect.Append(v, randomValue(r, t.Elem(), depth-1)))
		}
	case t.Kind() == reflect.Map:
		v.Set(reflect.MakeMap(t))
		for range r.IntN(4) {
			v.SetMapIndex(randomValue(r, t.Key(), 1), randomValue(r, t.Elem(), depth-1))
		}
	case t.Kind() == reflect.Struct:
		for i := range t.NumField() {
			randomize(r, v.Field(i), depth-1)
		}
	}
}

func randomValue(r *rand.Rand, t reflect.Type, depth int) reflect.Value {
	v := reflect.New(t).Elem()
	randomize(r, v, depth)
	return v
}
