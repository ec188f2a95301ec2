package serde_test

import (
	"encoding/json"
	"fmt"
	"math/big"
	"net/netip"
	"reflect"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/leatlog/leat/topology/serde"
)

type (
	//lint:ignore U1000 only reflection looks at the field
	hidden struct{ count int }
	base   struct{ ID string }
	tree   struct{ Children map[string]*tree }
	// level encodes itself as text, but decodes only numbers.
	level int
	// stamped embeds a time, and has methods of its own for all fields.
	stamped struct {
		time.Time
		N int
	}
)

func (l level) MarshalText() ([]byte, error) { return fmt.Appendf(nil, "level %d", l), nil }

func (s stamped) MarshalJSON() ([]byte, error) { return json.Marshal([]any{s.Time, s.N}) }
func (s *stamped) UnmarshalJSON(b []byte) error {
	return json.Unmarshal(b, &[]any{&s.Time, &s.N})
}

func TestCheckFindsWhatJSONLoses(t *testing.T) {
	type named = interface{ Name() string }
	for want, serdes := range map[string][]named{
		"": {
			serde.String, serde.JSON[tree](), serde.JSON[stamped](), serde.JSON[map[netip.Addr]*big.Rat](), serde.JSON[map[string]any](),
			serde.JSON[map[int][]big.Int](), serde.JSON[struct{ time.Time }](), serde.JSON[*durationpb.Duration](),
			serde.JSON[struct {
				base
				cache hidden `json:"-"`
			}](),
		},
		"count is not exported": {
			serde.JSON[hidden](), serde.JSON[map[string][]*hidden](), serde.JSON[struct{ hidden }](), serde.Pointer(serde.JSON[hidden]()),
			serde.WithName("old", serde.JSON[hidden]()), serde.Windowed(serde.JSON[hidden](), time.Second), serde.Session(serde.JSON[hidden]()),
		},
		"base is not exported":       {serde.JSON[struct{ *base }]()},
		"store pointers in the map":  {serde.JSON[map[string]big.Int](), serde.JSON[map[string][2]struct{ N big.Rat }]()},
		"has keys of type":           {serde.JSON[map[base]int](), serde.JSON[map[float64]int](), serde.JSON[map[level]int]()},
		"is the interface":           {serde.JSON[struct{ Err error }]()},
		"is a func":                  {serde.JSON[struct{ F func() }]()},
		"cannot decode its own JSON": {serde.JSON[[]level]()},
		"are both called": {serde.JSON[struct {
			base
			ID int
		}]()},
		"leaves out the other fields": {serde.JSON[struct {
			time.Time
			N int
		}](), serde.JSON[struct {
			*big.Int
			Unit string
		}]()},
	} {
		for _, s := range serdes {
			if err := serde.Check(s); (err == nil) != (want == "") || !strings.Contains(fmt.Sprint(err), want) {
				t.Errorf("%s: got %v, want %q", s.Name(), err, want)
			}
		}
	}
}

func TestJSONCallsMethodsOfPointers(t *testing.T) {
	type sums struct{ Of [1]big.Int }
	if text, err := serde.JSON[sums]().Append(nil, sums{[1]big.Int{*big.NewInt(7)}}); string(text) != `{"Of":[7]}` {
		t.Errorf("got %s, %v", text, err)
	}
	if text, err := serde.JSON[map[string]big.Int]().Append(nil, map[string]big.Int{"a": *big.NewInt(7)}); err == nil {
		t.Errorf("a number in a map is encoded as %s", text)
	}
}

// These types have AppendText instead of MarshalText. A rank can't decode its text.
type (
	rank   int
	seat   int
	ticket struct{ number int }
)

func (r rank) AppendText(b []byte) ([]byte, error)   { return fmt.Appendf(b, "#%d", r), nil }
func (s seat) AppendText(b []byte) ([]byte, error)   { return fmt.Appendf(b, "#%d", s), nil }
func (t ticket) AppendText(b []byte) ([]byte, error) { return fmt.Appendf(b, "#%d", t.number), nil }

func (s *seat) UnmarshalText(text []byte) error {
	_, err := fmt.Sscanf(string(text), "#%d", (*int)(s))
	return err
}

func (t *ticket) UnmarshalText(text []byte) error { return (*seat)(&t.number).UnmarshalText(text) }

func TestAppendTextIsAMarshalMethod(t *testing.T) {
	if serde.Check(serde.JSON[[]rank]()) == nil || serde.Check(serde.For[map[rank]int]()) == nil {
		t.Error("Check accepts a type that can't decode its own text")
	}
	expectStored(t, serde.For[[]rank](), []rank{7}, `[7]`)
	expectStored(t, serde.For[[]seat](), []seat{7}, `[7]`) // as in the stores of Leat 0.2
	expectStored(t, serde.JSON[[]seat](), []seat{7}, `["#7"]`)
	expectStored(t, serde.For[[]ticket](), []ticket{{7}}, `["#7"]`)
	expectStored(t, serde.For[map[ticket]int](), map[ticket]int{{7}: 1}, `{"#7":1}`)
}

func expectStored[T any](t *testing.T, s serde.Serde[T], value T, want string) {
	t.Helper()
	if err := serde.Check(s); err != nil {
		t.Errorf("%s: %v", s.Name(), err)
	}
	text, err := s.Append(nil, value)
	if err != nil || string(text) != want {
		t.Errorf("%s writes %s, %v, want %s", s.Name(), text, err, want)
	}
	if got, err := s.Decode(text); err != nil || !reflect.DeepEqual(got, value) {
		t.Errorf("%s reads %v, %v, want %v", s.Name(), got, err, value)
	}
}
