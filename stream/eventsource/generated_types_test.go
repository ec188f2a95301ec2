package eventsource_test

import (
	"encoding/json"
	"fmt"
	"math"
	"math/big"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"time"
	_ "time/tzdata"

	"pgregory.net/rapid"
)

// This file generates state types, and edits and prints their values.

// rounded loses digits in JSON.
type rounded float64

func (r rounded) MarshalJSON() ([]byte, error) { return fmt.Appendf(nil, "%.1f", r), nil }

// bag hides its members, and carelessly sorts them when it is encoded.
type bag struct{ members []int }

func (b bag) MarshalJSON() ([]byte, error) {
	slices.Sort(b.members)
	return json.Marshal(b.members)
}

func (b *bag) UnmarshalJSON(data []byte) error { return json.Unmarshal(data, &b.members) }

var berlin = func() *time.Location {
	zone, err := time.LoadLocation("Europe/Berlin")
	if err != nil {
		panic(err)
	}
	return zone
}()

var leafTypes = []reflect.Type{
	reflect.TypeFor[int](), reflect.TypeFor[string](), reflect.TypeFor[float64](), reflect.TypeFor[time.Time](),
	reflect.TypeFor[any](), reflect.TypeFor[rounded](), reflect.TypeFor[bag](), reflect.TypeFor[*big.Int](),
}

func drawType(t *rapid.T, depth int) reflect.Type {
	if depth == 0 {
		return rapid.SampledFrom(leafTypes).Draw(t, "leaf")
	}
	inner := drawType(t, depth-1)
	switch rapid.SampledFrom([]string{"struct", "slice", "map", "pointer", "same"}).Draw(t, "kind") {
	case "slice":
		return reflect.SliceOf(inner)
	case "map":
		return reflect.MapOf(reflect.TypeFor[string](), inner)
	case "pointer":
		return reflect.PointerTo(inner)
	case "struct":
		tag := rapid.SampledFrom([]reflect.StructTag{"", `json:",omitempty"`, `json:",omitzero"`}).Draw(t, "tag")
		return reflect.StructOf([]reflect.StructField{
			{Name: "First", Type: inner, Tag: tag}, {Name: "Twin", Type: inner}, {Name: "Other", Type: drawType(t, depth-1)},
		})
	}
	return inner
}

// editable returns a shallow copy of a state, as a handler receives it. nil stands for the zero value.
func editable(stateType reflect.Type, state any) reflect.Value {
	v := reflect.New(stateType).Elem()
	if state != nil {
		v.Set(reflect.ValueOf(state))
	}
	return v
}

// edited changes one part of a state, in place where possible. It is a pure function of the state and the seed.
func edited(stateType reflect.Type, state any, seed uint32) any {
	v := editable(stateType, state)
	edit(v, rand.New(rand.NewPCG(uint64(seed), 0)))
	return v.Interface()
}

func edit(v reflect.Value, r *rand.Rand) {
	choice := r.IntN(10)
	switch {
	case choice == 0:
		v.SetZero()
	case slices.Contains(leafTypes, v.Type()):
		editLeaf(v.Addr().Interface(), r)
	case v.Kind() == reflect.Struct && choice < 3:
		v.Field(1).Set(v.Field(0))
	case v.Kind() == reflect.Struct:
		edit(v.Field(r.IntN(v.NumField())), r)
	case v.Kind() == reflect.Slice:
		editSlice(v, r)
	case v.Kind() == reflect.Map:
		editMap(v, r)
	case v.IsNil():
		v.Set(reflect.New(v.Type().Elem()))
	default:
		edit(v.Elem(), r)
	}
}

func editSlice(v reflect.Value, r *rand.Rand) {
	n := v.Len()
	clipped := v.Slice3(0, n, n) // a fold that depends on spare capacity isn't pure
	switch choice := r.IntN(6); {
	case n == 0 || choice == 0:
		v.Set(reflect.Append(clipped, reflect.Zero(v.Type().Elem())))
		edit(v.Index(n), r)
	case choice == 1:
		v.Set(reflect.Append(clipped, v.Index(0)))
	case choice == 2:
		v.Set(v.Slice(1, n))
	default:
		edit(v.Index(r.IntN(n)), r)
	}
}

func editMap(v reflect.Value, r *rand.Rand) {
	if v.IsNil() {
		v.Set(reflect.MakeMap(v.Type()))
	}
	key := reflect.ValueOf(oneOf(r, "a", "b"))
	if r.IntN(4) == 0 { // this shares the value of "a", or deletes the key if there is none
		v.SetMapIndex(key, v.MapIndex(reflect.ValueOf("a")))
		return
	}
	value := reflect.New(v.Type().Elem()).Elem()
	if old := v.MapIndex(key); old.IsValid() {
		value.Set(old)
	}
	edit(value, r)
	v.SetMapIndex(key, value)
}

func editLeaf(pointer any, r *rand.Rand) {
	switch p := pointer.(type) {
	case *int:
		*p += 1 + r.IntN(9)
	case *string:
		*p += oneOf(r, "a", "ü", "ü"[:1])
	case *float64:
		*p = oneOf(r, *p+0.1, math.Copysign(0, -1))
	case *time.Time:
		zone := oneOf(r, time.UTC, time.Local, berlin, time.FixedZone("", 19800))
		*p = oneOf(r, p.AddDate(0, 0, 7), time.Date(2027, 3, 23, 9, 0, 0, 0, zone))
	case *any:
		*p = oneOf[any](r, 1, 1.0, "text", []string{"a"})
	case *rounded:
		*p += oneOf[rounded](r, 1, 0.25)
	case *bag:
		slices.Reverse(p.members)
		p.members = append(slices.Clip(p.members), r.IntN(9))
	case **big.Int:
		if *p == nil {
			*p = new(big.Int)
		}
		(*p).Add(*p, big.NewInt(oneOf[int64](r, -1, 1)))
	}
}

func oneOf[T any](r *rand.Rand, choices ...T) T { return choices[r.IntN(len(choices))] }

// dump prints everything that a handler can see in a value, except for addresses.
func dump(v reflect.Value) string {
	if slices.Contains(leafTypes, v.Type()) {
		return fmt.Sprintf("%T %#[1]v", v.Interface())
	}
	var parts []string
	switch {
	case v.Kind() == reflect.Struct:
		for _, field := range v.Fields() {
			parts = append(parts, dump(field))
		}
	case v.IsNil():
		return "nil"
	case v.Kind() == reflect.Pointer:
		return "&" + dump(v.Elem())
	default:
		for key, value := range v.Seq2() {
			parts = append(parts, fmt.Sprint(key, ":", dump(value)))
		}
		slices.Sort(parts)
	}
	return "{" + strings.Join(parts, ", ") + "}"
}
