package expect

import (
	"errors"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/leatlog/leat/internal/plan/shape"
)

func TestFields(t *testing.T) {
	type order struct {
		Amount int    `json:"amount"`
		Coupon string `json:"coupon,omitempty"`
		Tip    int    `json:"tip,omitzero"`
		Buyer  *struct{ UserID string }
		Items  []struct{ SKU string }
		Labels map[string]int
		Paid   bool
		Kind   string `json:"kind,omitempty"`
	}
	times := func(n int, values ...string) []string { return slices.Repeat(values, n) }
	certain := []string{"a typo in a single row", "renamed later", "one of several types", "both names for a while", "nested"}
	for _, c := range []struct {
		name           string
		earlier, later []string
		field, instead string
	}{
		{"a typo in a single row", nil, times(1, `{"ammount":1}`), "amount", "ammount"},
		{"renamed before the start", nil, times(20, `{"cents":1,"host":"a"}`), "amount", "cents"},
		{"renamed later", times(500, `{"amount":1,"at":1}`), times(100, `{"cents":1,"at":1}`), "amount", "cents"},
		{"renamed with another type", nil, times(20, `{"amount_text":"1"}`), "amount", "amount_text"},
		{"a constant type", nil, times(20, `{"type":"order","cents":1}`), "amount", "cents"},
		{"a type that is read", times(5, `{"kind":"order","amount":1}`), times(600, `{"kind":"order","cents":1}`), "amount", "cents"},
		{"one of several types", times(30, `{"kind":"a","amount":1}`, `{"kind":"b","ms":1}`), times(300, `{"kind":"a","cents":1}`, `{"kind":"b","ms":1}`), "amount", "cents"},
		{"both names for a while", slices.Concat(times(30, `{"amount":1}`), times(30, `{"amount":1,"cents":1}`)), times(600, `{"cents":1}`), "amount", "cents"},
		{"a similar word", nil, times(20, `{"mount":1}`), "amount", "mount"},
		{"a common field ends", times(10, `{"amount":1}`, `{"amount":1}`, `{"amount":1}`, `{"amount":1}`, `{}`), times(600, `{"at":1}`), "amount", "at"},
		{"nested", nil, times(1, `{"buyer":{"user_id":"a"}}`), "Buyer.UserID", "Buyer.user_id"},
		{"in a list", nil, times(20, `{"items":[{"article":"a"}]}`), "Items.SKU", "Items.article"},
		{"types with the same fields", nil, times(20, `{"type":"a","cents":1}`, `{"type":"b","cents":1}`), "amount", "cents"},
		{"a typo in one of several types", nil, times(20, `{"type":"a","amuont":1}`, `{"type":"b"}`), "amount", "amuont"},

		{name: "repaired", earlier: times(500, `{"cents":1}`), later: times(1, `{"amount":1}`)},
		{name: "too few records", later: times(19, `{"cents":1}`)},
		{name: "a subset, with optional fields", later: times(50, `{"amount":1,"n":1,"host":"a","more":{}}`)},
		{name: "other case", later: times(50, `{"AMOUNT":1,"n":1}`)},
		{name: "null", later: times(50, `{"amount":null,"n":1}`, `null`, ``, `{`)},
		{name: "a map", later: times(50, `{"labels":{"ammount":1}}`)},
		{name: "only left out", later: times(50, `{"host":"a"}`)},
		{name: "a rare field", earlier: times(1, `{"amount":1,"at":1}`), later: times(300, `{"at":1}`)},
		{name: "a run of one type", later: times(50, `{"kind":"view","ms":1}`)},
		{name: "a run of one unread type", earlier: times(1, `{"type":"click"}`), later: times(600, `{"type":"view","ms":1}`)},
		{name: "another type's field", earlier: times(50, `{"type":"order","amount":1}`), later: times(600, `{"type":"view","ms":1}`)},
		{name: "a very rare field", earlier: times(1, `{"amount":1,"at":1}`), later: times(2000, `{"at":1}`)},
		{name: "a rare field's first use", earlier: times(50, `{"at":1}`), later: slices.Concat(times(1, `{"amount":1,"at":1}`), times(50, `{"at":1}`))},
		{name: "a rare field and a new one", earlier: times(30, `{"amount":1}`, `{}`, `{}`), later: times(600, `{"at":1}`)},
		{name: "a rare shape", earlier: times(30, `{"amount":1}`, `{"at":1}`), later: times(600, `{"at":1}`)},
		{name: "several types", later: times(50, `{"type":"view","ms":1}`, `{"type":"click","ms":1,"x":1}`)},
		{name: "several shapes", later: times(50, `{"paid":true,"at":1}`, `{"items":[],"at":1}`)},
	} {
		f := NewFields(shape.ObjectOf(reflect.TypeFor[order](), "json(order)"))
		var got string
		var isCertain bool
		var log []string
		lookBack := func(each func(int, []byte)) error {
			for _, value := range log {
				each(0, []byte(value))
			}
			return nil
		}
		for _, values := range [][]string{c.earlier, c.later} {
			for _, value := range values {
				f.Add([]byte(value))
			}
			log = append(log, values...)
			missing, err := f.Missing(lookBack)
			if err != nil {
				t.Fatal(err)
			}
			got = strings.Join(slices.Concat(missing.Certain, missing.Possible), "; ")
			isCertain = len(missing.Certain) > 0
		}
		if isCertain != slices.Contains(certain, c.name) {
			t.Errorf("%s: certain is %t for %q", c.name, isCertain, got)
		}
		if _, err := f.Missing(func(func(int, []byte)) error { return errors.New("looked back again") }); err != nil {
			t.Errorf("%s: %v", c.name, err)
		}
		namesBoth := strings.Contains(got, `field "`+c.field+`"`) && strings.Contains(got, `have "`+c.instead+`" instead`)
		if !namesBoth && (got != "" || c.field != "") {
			t.Errorf("%s: got %q", c.name, got)
		}
	}
}
