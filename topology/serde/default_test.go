package serde_test

import (
	"bytes"
	"math"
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
