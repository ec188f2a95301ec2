package shape

import (
	"reflect"
	"slices"
	"testing"
	"time"
)

type eitherName struct{ Cents int }

func (*eitherName) UnmarshalJSON([]byte) error { return nil }

func TestPaths(t *testing.T) {
	type address struct{ City string }
	type order struct {
		ID      string `json:"id"`
		Coupon  string `json:"coupon,omitempty"`
		At      time.Time
		Price   eitherName
		Billing address
		Gift    *address
		Stops   []address
	}
	want := []Path{
		{"/id", false}, {"/coupon", true}, {"/At", false}, {"/Price", false}, {"/Billing", false}, {"/Billing/City", false},
		{"/Gift", true}, {"/Gift/City", true}, {"/Stops", false},
	}
	if got := Paths(reflect.TypeFor[*order](), "pointer(json(order))"); !slices.Equal(got, want) {
		t.Errorf("got %v", got)
	}
	if got := append(Paths(reflect.TypeFor[order](), "avro(order)"), Paths(reflect.TypeFor[eitherName](), "json(eitherName)")...); got != nil {
		t.Errorf("got %v", got)
	}
	type web struct{ A, B, C, D, E, F, G, H *web }
	if got := Paths(reflect.TypeFor[web](), "json(web)"); len(got) != 8+8*8 {
		t.Errorf("got %d paths", len(got))
	}
	type chain struct{ Next *chain }
	if got := Paths(reflect.TypeFor[chain](), "json(chain)"); len(got) != Deepest {
		t.Errorf("got %v", got)
	}
}
