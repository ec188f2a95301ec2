package jsonfield

import (
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"
)

type (
	Number int
	number int
	base   struct{ A, B string }
	Extra  struct{ C bool }
	sample struct {
		base
		A     int
		Extra `json:"extra"`
		Number
		number
		*sample
		Inline  Extra `json:",embed"`
		private int
	}
)

// checkVisible compares the names and types of the visible fields with the JSON of a value whose fields are all zero.
func checkVisible(t *testing.T, value any) {
	t.Helper()
	marshal := func(v any) json.RawMessage {
		text, err := json.Marshal(v)
		if err != nil {
			t.Fatal(err)
		}
		return text
	}
	var want map[string]json.RawMessage
	if err := json.Unmarshal(marshal(value), &want); err != nil {
		t.Fatal(err)
	}
	fields := Visible(reflect.TypeOf(value))
	got := map[string]json.RawMessage{}
	for _, f := range fields {
		got[f.Name] = marshal(reflect.Zero(f.Go.Type).Interface())
	}
	if len(fields) != len(want) || !maps.EqualFunc(got, want, slices.Equal) {
		t.Fatalf("%T:\n got %s in %d fields\nwant %s", value, got, len(fields), want)
	}
}

func TestVisibleAgreesWithEncodingJSON(t *testing.T) {
	checkVisible(t, sample{number: 0, sample: nil, private: 0})
	checkVisible(t, struct{ *Extra }{&Extra{}})
	g := structs{Rand: rand.New(rand.NewPCG(1, 1))}
	for range 1000 {
		g.leaves = 0
		checkVisible(t, reflect.Zero(g.next(3)).Interface())
	}
}

// structs generates struct types whose names often conflict. Each leaf is an array of another length, so the JSON shows
// which field has won.
type structs struct {
	*rand.Rand
	leaves int
}

func (g *structs) next(depth int) reflect.Type {
	tags := []string{"", "", "", "A", "B", "a", "-", "-,", ",omitempty", "C,omitempty", ",embed", "B,embed"}
	var fields []reflect.StructField
	for _, n := range g.Perm(4)[:1+g.IntN(3)] {
		f := reflect.StructField{Name: "ABCD"[n : n+1]}
		f.Tag = reflect.StructTag(fmt.Sprintf("json:%q", tags[g.IntN(len(tags))]))
		if depth > 0 && g.IntN(2) == 0 {
			f.Type = g.next(depth - 1)
			f.Anonymous = g.IntN(4) > 0
		} else {
			g.leaves++
			f.Type = reflect.ArrayOf(g.leaves, reflect.TypeFor[int]())
		}
		fields = append(fields, f)
	}
	return reflect.StructOf(fields)
}

// Stored shapes depend on this exact list.
func TestDeclaredKeepsOrderAndHiddenFields(t *testing.T) {
	var got []string
	for _, f := range Declared(reflect.TypeFor[sample](), "json") {
		got = append(got, f.Name)
	}
	if want := []string{"A", "B", "A", "extra", "Number", "Inline"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
