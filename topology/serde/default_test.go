package serde_test

import (
	"bytes"
	"encoding/json"
	"math"
	"math/big"
	"reflect"
	"testing"
	"time"

	"github.com/leatlog/leat/topology/serde"
)

// encodesLike checks that the default serde of v has the name and the bytes of another serde for the same value.
func encodesLike[T, U any](t *testing.T, v T, other serde.Serde[U], same U) {
	t.Helper()
	s := serde.For[T]()
	got, err := s.Append(nil, v)
	want, _ := other.Append(nil, same)
	if err != nil || !bytes.Equal(got, want) || s.Name() != other.Name() {
		t.Errorf("%T: %s writes %q, %v, want %q as %s", v, s.Name(), got, err, want, other.Name())
	}
	if back, err := s.Decode(got); err != nil || !reflect.DeepEqual(back, v) {
		t.Errorf("%T: %v returns as %v, %v", v, v, back, err)
	}
}

func TestFor(t *testing.T) {
	type (
		id      string
		flag    bool
		small   int32
		hash    uint64
		celsius float64
		point   struct{ X, Y int }
	)
	encodesLike(t, "a", serde.String, "a")
	encodesLike(t, []byte{0xff}, serde.Bytes, []byte{0xff})
	encodesLike(t, id("\xff"), serde.String, "\xff")
	encodesLike(t, flag(true), serde.Bool, true)
	encodesLike(t, -3, serde.Int64, -3)
	encodesLike(t, -time.Second, serde.Int64, -1e9)
	encodesLike(t, small(-3), serde.Int32, -3)
	encodesLike(t, hash(math.MaxUint64), serde.Uint64, math.MaxUint64)
	encodesLike(t, celsius(math.Inf(-1)), serde.Float64, math.Inf(-1))
	encodesLike(t, uint8(7), serde.JSON[uint8](), 7)
	encodesLike(t, &point{1, 2}, serde.JSON[*point](), &point{1, 2})
}

func TestForKeepsTheTypeInAFieldOfTypeAny(t *testing.T) {
	type attribute struct{ Value any }
	s := serde.For[attribute]()
	for _, v := range []any{
		nil, true, "a", 1.5, int64(1<<53 + 1), int32(7), 7, uint64(math.MaxUint64), float32(0.1), []byte{0xff, 1}, []byte{}, time.Second,
		time.Unix(7, 8).UTC(), big.NewRat(25, 2), json.Number("1.50"), []string{"a"}, []any(nil), []any{}, map[string]any(nil),
		json.RawMessage(nil), json.RawMessage("null"), json.RawMessage(`{"a": "<"}`),
		[]any{int64(1), map[string]any{"n": int32(2), "s": "x"}},
		map[string]any{"$type": "int64", "value": 1.0},
		map[string]any{"$type": map[string]any{"$type": int8(1)}},
	} {
		data, err := s.Append(nil, attribute{v})
		if back, decodeErr := s.Decode(data); err != nil || decodeErr != nil || !reflect.DeepEqual(back.Value, v) {
			t.Errorf("%#v is %s, and returns as %#v with %v and %v", v, data, back.Value, err, decodeErr)
		}
	}
	type column struct{ JSON json.RawMessage }
	data, _ := serde.For[column]().Append(nil, column{})
	if back, err := serde.For[column]().Decode(data); back.JSON != nil || err != nil {
		t.Errorf("a nil json.RawMessage returns as %s with %v", back.JSON, err)
	}
	if s.Name() == serde.JSON[attribute]().Name() {
		t.Error("an app could change to JSON, which would misread its state")
	}
}

func TestForRefusesWhatWouldChange(t *testing.T) {
	for _, v := range []any{struct{ N int }{1}, new(7), "\xff", []any{time.March}} {
		if data, err := serde.For[map[string]any]().Append(nil, map[string]any{"v": v}); err == nil {
			t.Errorf("%#v is stored as %s", v, data)
		}
	}
	if data, err := serde.For[struct{ S string }]().Append(nil, struct{ S string }{"\xff"}); err == nil {
		t.Errorf("a string that is not UTF-8 is stored as %s", data)
	}
}
