package deep_test

import (
	"container/list"
	"encoding/json"
	"math"
	"math/big"
	"net/netip"
	"reflect"
	"testing"
	"time"

	"github.com/leatlog/leat/stream/internal/entity/deep"
)

type item struct{ Count int }

type state struct {
	Text     string
	At       time.Time
	Items    []item
	Previous []item
	Current  *item
	Tags     map[string]any `json:",omitempty"`
	Amount   big.Int
	Share    *big.Rat
	Address  netip.Addr
}

func TestCompareWithDecodedCopy(t *testing.T) {
	items := []item{{1}, {2}}
	noon := time.Date(2027, 3, 23, 12, 0, 0, 0, time.UTC)
	for name, test := range map[string]struct {
		original state
		want     *deep.Difference
	}{
		"zero":             {},
		"ordinary":         {original: state{Text: "ü", At: noon, Items: items, Previous: []item{}, Current: &item{1}, Tags: map[string]any{"a": 1.5}}},
		"library types":    {original: state{Amount: *big.NewInt(0), Share: new(big.Rat), Address: netip.IPv6Loopback()}},
		"unnamed offset":   {original: state{At: noon.In(time.FixedZone("", 1200))}},
		"adjacent slices":  {original: state{Items: items[:1:1], Previous: items[1:]}},
		"named zone":       {state{At: noon.In(time.FixedZone("CET", 3600))}, &deep.Difference{Field: "At", Kind: deep.Zone}},
		"invalid UTF-8":    {state{Text: "ü"[:1]}, &deep.Difference{Field: "Text"}},
		"omitted map":      {state{Tags: map[string]any{}}, &deep.Difference{Field: "Tags", Kind: deep.Emptiness}},
		"integer in any":   {state{Tags: map[string]any{"a": 1}}, &deep.Difference{Field: "Tags[]", Kind: deep.Type}},
		"pointer to item":  {state{Items: items, Current: &items[1]}, &deep.Difference{Field: "Current", Kind: deep.Sharing}},
		"shared capacity":  {state{Items: items[:1], Previous: items[1:]}, &deep.Difference{Field: "Previous", Kind: deep.Sharing}},
		"shared and empty": {state{Items: items[:0], Previous: items[:0]}, &deep.Difference{Field: "Previous", Kind: deep.Sharing}},
	} {
		var decoded state
		data, err := json.Marshal(&test.original)
		if err == nil {
			err = json.Unmarshal(data, &decoded)
		}
		if got := deep.Compare(test.original, decoded); err != nil || !reflect.DeepEqual(got, test.want) {
			t.Errorf("%s: the difference is %+v, want %+v (%v)", name, got, test.want, err)
		}
	}
}

func TestUnexportedNumbersAreComparedByValue(t *testing.T) {
	type money struct{ amount big.Rat }
	prices := func(amount *big.Rat) map[string]money { return map[string]money{"tea": {*amount}} }
	if d := deep.Compare(prices(new(big.Rat)), prices(big.NewRat(0, 7))); d != nil {
		t.Errorf("two zeros differ: %+v", d)
	}
	if deep.Compare(prices(new(big.Rat)), prices(big.NewRat(1, 7))) == nil {
		t.Error("0 equals 1/7")
	}
}

func TestIsPlain(t *testing.T) {
	type sparse struct {
		Items []item     `json:"items,omitempty"`
		Mean  float64    `json:",omitempty"`
		At    *time.Time `json:",omitempty"`
	}
	items := []item{{1}, {2}}
	for want, values := range map[bool][]any{
		true: {1, "ü", []item{}, map[string]*item{"a": {1}, "b": {1}, "c": nil}, sparse{}, sparse{items, 0.5, new(time.Unix(1, 2).UTC())}},
		false: {
			map[string]int{"ü"[:1]: 1}, []any{1}, big.NewInt(1), json.Number(""), time.Unix(1, 2), new([]item), [][]item{items, items[1:]},
			sparse{Items: []item{}}, sparse{Mean: math.Copysign(0, -1)},
			struct {
				At *time.Time `json:",omitzero"`
			}{new(time.Time)},
		},
	} {
		for _, value := range values {
			if deep.IsPlain(reflect.TypeOf(value), value) != want {
				t.Errorf("IsPlain(%#v) is %v", value, !want)
			}
		}
	}
}

// orderedSet has cycles and shared pointers in unexported fields.
type orderedSet struct {
	order *list.List
	index map[int]*list.Element
}

func newOrderedSet() orderedSet {
	s := orderedSet{list.New(), map[int]*list.Element{}}
	for i := range 50 {
		s.index[i] = s.order.PushBack(i)
	}
	return s
}

func TestModificationsAreSeen(t *testing.T) {
	for name, modify := range map[string]func(orderedSet){
		"reorder":     func(s orderedSet) { s.order.MoveToFront(s.index[7]) },
		"delete":      func(s orderedSet) { delete(s.index, 7) },
		"swap":        func(s orderedSet) { s.index[7], s.index[8] = s.index[8], s.index[7] },
		"change type": func(s orderedSet) { s.index[7].Value = int64(7) },
		"unshare":     func(s orderedSet) { s.index[7] = new(*s.index[7]) },
	} {
		s := newOrderedSet()
		before := deep.Fingerprint(s)
		if deep.Fingerprint(s) != before || deep.Compare(newOrderedSet(), s) != nil {
			t.Fatal("an unmodified set seems to be modified")
		}
		modify(s)
		if deep.Fingerprint(s) == before || deep.Compare(newOrderedSet(), s) == nil {
			t.Errorf("%s: the modification wasn't seen", name)
		}
	}
}
