package shape

import (
	"reflect"
	"slices"
	"testing"
	"time"
)

type eitherName struct{ Cents int }

func (*eitherName) UnmarshalJSON([]byte) error { return nil }

// pathsOf lists the fields within an object, and marks the optional ones.
func pathsOf(o *Object) (paths []string) {
	if o == nil {
		return nil
	}
	for _, m := range o.Members {
		paths = append(paths, o.Prefix+m.Name+map[bool]string{true: "?"}[m.Optional])
		paths = append(paths, pathsOf(m.Object)...)
	}
	return paths
}

func TestObjectOf(t *testing.T) {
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
	want := []string{"id", "coupon?", "At", "Price", "Billing", "Billing.City", "Gift?", "Gift.City", "Stops", "Stops.City"}
	if got := pathsOf(ObjectOf(reflect.TypeFor[*order](), "pointer(json(order))")); !slices.Equal(got, want) {
		t.Errorf("got %v", got)
	}
	if got := append(pathsOf(ObjectOf(reflect.TypeFor[order](), "avro(order)")), pathsOf(ObjectOf(reflect.TypeFor[eitherName](), "json(eitherName)"))...); got != nil {
		t.Errorf("got %v", got)
	}
	type web struct{ A, B, C, D, E, F, G, H *web }
	if got := pathsOf(ObjectOf(reflect.TypeFor[web](), "json(web)")); len(got) != 8*mostObjects {
		t.Errorf("got %d paths", len(got))
	}
	type chain struct{ Next *chain }
	if got := pathsOf(ObjectOf(reflect.TypeFor[chain](), "json(chain)")); len(got) != deepest {
		t.Errorf("got %v", got)
	}
}
