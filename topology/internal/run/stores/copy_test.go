package stores

import (
	"reflect"
	"testing"
	"time"
)

func TestMayShare(t *testing.T) {
	type items map[string]int
	type order struct {
		At    time.Time
		Items items
		Next  *order
	}
	for _, test := range []struct {
		aggregate any
		want      bool
	}{
		{[]order{}, true}, {map[string]int{}, true}, {[]any{}, true}, {[1]*order{}, true},
		{0, false}, {map[string]bool{}, false}, {[]time.Time{}, false},
	} {
		if got := MayShare(reflect.TypeFor[order](), reflect.TypeOf(test.aggregate)); got != test.want {
			t.Errorf("an order and a %T: got %v", test.aggregate, got)
		}
	}
	if !MayShare(reflect.TypeFor[*order](), reflect.TypeFor[map[*order]bool]()) {
		t.Error("a set of pointers doesn't share memory with one of its keys")
	}
}
