package topology_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

var (
	in  = topology.NewTopic("in", serde.String, serde.String)
	out = topology.NewTopic("out", serde.String, serde.String)
)

type stream = topology.Stream[string, string]

// stateless processes records with one operator.
func stateless(t *testing.T, operator func(*stream) *stream, records ...plan.Record) *driver {
	t.Helper()
	top := topology.New()
	operator(top.From(in)).To(out)
	d := newDriver(t, top)
	d.send("in", records...)
	return d
}

func TestFilter(t *testing.T) {
	d := stateless(t, func(s *stream) *stream {
		return s.Filter(func(v string) bool { return len(v) > 1 })
	}, rec("a", "x", 1), rec("b", "xx", 2), plan.Record{Key: []byte("c"), Timestamp: 3})
	d.expect("out: b=xx @2", "out: c=null @3")

	d = stateless(t, func(s *stream) *stream {
		return s.FilterRecord(func(r *topology.Record[string, string]) (bool, error) {
			return r.Key == "a" && r.Time.Equal(time.UnixMilli(1)) && r.HasKey(), nil
		})
	}, rec("a", "x", 1), rec("b", "x", 1), rec("a", "x", 2))
	d.expect("out: a=x @1")
}

func TestPeek(t *testing.T) {
	var seen []string
	d := stateless(t, func(s *stream) *stream {
		return s.Peek(func(v string) { seen = append(seen, v) })
	}, rec("a", "x", 1), plan.Record{Key: []byte("b"), Timestamp: 2})
	d.expect("out: a=x @1", "out: b=null @2")
	if fmt.Sprint(seen) != "[x]" {
		t.Errorf("peeked at %v", seen)
	}
}

func TestMapAndSelectKey(t *testing.T) {
	d := stateless(t, func(s *stream) *stream {
		return s.Map(func(k, v string) (string, string) { return v, k })
	}, rec("a", "x", 1), plan.Record{Value: []byte("y"), Timestamp: 2}, plan.Record{Key: []byte("b"), Timestamp: 3})
	d.expect("out: x=a @1", "out: y= @2", "dropped by in.map: null-value")

	d = stateless(t, func(s *stream) *stream {
		return s.SelectKey(func(v string) string { return v[:1] })
	}, rec("a", "xyz", 1))
	d.expect("out: x=xyz @1")
}

func TestMapValues(t *testing.T) {
	d := stateless(t, func(s *stream) *stream {
		return s.MapValues(func(v string) int { return len(v) }).MapValues(func(n int) string { return fmt.Sprint(n) })
	}, rec("a", "xyz", 1), plan.Record{Key: []byte("b"), Timestamp: 2}, plan.Record{Value: []byte("no key"), Timestamp: 3})
	d.expect("out: a=3 @1", "out: b=null @2", "out: null=6 @3")
}

func TestFlatMap(t *testing.T) {
	d := stateless(t, func(s *stream) *stream {
		return s.FlatMap(func(k, v string) []topology.KeyValue[string, string] {
			var pairs []topology.KeyValue[string, string]
			for word := range strings.FieldsSeq(v) {
				pairs = append(pairs, topology.KeyValue[string, string]{Key: word, Value: k})
			}
			return pairs
		})
	}, rec("a", "x y", 1), rec("b", "", 2))
	d.expect("out: x=a @1", "out: y=a @1")

	d = stateless(t, func(s *stream) *stream {
		return s.FlatMapValues(strings.Fields)
	}, rec("a", "x y", 1), plan.Record{Key: []byte("b"), Timestamp: 2})
	d.expect("out: a=x @1", "out: a=y @1", "dropped by in.flat-map-values: null-value")
}

func TestMergeAndBranch(t *testing.T) {
	top := topology.New()
	a := top.From(in)
	b := top.From(topology.NewTopic("in2", serde.String, serde.String))
	branches := a.Merge(b).Branch(
		func(v string) bool { return strings.Contains(v, "x") },
		func(v string) bool { return strings.Contains(v, "y") })
	for i, branch := range branches {
		branch.To(topology.NewTopic(fmt.Sprintf("out%d", i), serde.String, serde.String))
	}
	branches[0].To(topology.NewTopic("twice", serde.String, serde.String))
	d := newDriver(t, top)
	d.send("in", rec("a", "xy", 1), rec("b", "y", 2))
	d.send("in2", rec("c", "z", 3), plan.Record{Key: []byte("d"), Timestamp: 4})
	d.expect("out0: a=xy @1", "twice: a=xy @1", "out1: b=y @2", "out2: c=z @3", "dropped by in.merge.split: null-value")
}

func TestHeadersPassStatelessOperators(t *testing.T) {
	r := rec("a", "x", 1)
	r.Headers = []topology.Header{{Key: "trace", Value: []byte("42")}}
	d := stateless(t, func(s *stream) *stream {
		s = s.Map(func(k, v string) (string, string) { return k, v })
		return s.MapValues(strings.ToUpper).FlatMapValues(strings.Fields).Repartition("spread")
	}, r)
	d.expect("out: a=X @1 trace=42")
}

// Pointers and byte slices represent null as nil, which functions see.
func TestNullAsNil(t *testing.T) {
	top := topology.New()
	pointers := top.From(topology.NewTopic("in", serde.Bytes, serde.Pointer(serde.String)))
	pointers.MapValues(func(v *string) *string {
		if v == nil {
			v = new(string)
			*v = "was null"
			return v
		}
		return nil
	}).To(topology.NewTopic("out", serde.Bytes, serde.Pointer(serde.String)))
	d := newDriver(t, top)
	d.send("in", rec("a", "x", 1), plan.Record{Timestamp: 2}, plan.Record{Key: []byte{}, Timestamp: 3})
	d.expect("out: a=null @1", "out: null=was null @2", "out: =was null @3")
}

func TestEventTime(t *testing.T) {
	top := topology.New(topology.OnError(topology.Skip()))
	s := top.From(in, topology.EventTime(func(v string) time.Time {
		when, _ := time.Parse(time.RFC3339, v)
		return when
	}))
	s.To(out)
	d := newDriver(t, top)
	d.send("in", rec("a", "1970-01-01T00:00:05Z", 1), rec("a", "nonsense", 1), plan.Record{Key: []byte("a"), Timestamp: 7}, rec("a", "1970-01-01T00:00:03Z", 1))
	d.expect("out: a=1970-01-01T00:00:05Z @5000", "out: a=null @7", "out: a=1970-01-01T00:00:03Z @3000",
		"dropped by in: error: EventTime: the time is 0001-01-01 00:00:00 +0000 UTC: event times must lie in the years 1970 to 9999")
	if got := d.tasks[0].streamTime; got != 5000 {
		t.Errorf("stream time %d", got)
	}
}

func TestErrorPolicies(t *testing.T) {
	errOdd := errors.New("odd length")
	even := func(policy topology.ErrorPolicy) func(s *stream) *stream {
		return func(s *stream) *stream {
			return s.MapValuesRecord(func(r *topology.Record[string, string]) (string, error) {
				if len(r.Value)%2 == 1 {
					return "", errOdd
				}
				return r.Value, nil
			}, topology.Named("even"), topology.OnError(policy))
		}
	}
	d := stateless(t, even(topology.Skip()), rec("a", "x", 1), rec("b", "xx", 2))
	d.expect("out: b=xx @2", "dropped by even: error: odd length")

	d = stateless(t, even(topology.DeadLetter("dead")), rec("a", "x", 1), rec("b", "xx", 2))
	d.expect("dead: a=x @0 leat.operator=even leat.error=odd length leat.source.partition=0 leat.source.topic=in leat.source.offset=0 leat.redrives=0 leat.source.timestamp=1",
		"out: b=xx @2", "dropped by even: dead-letter: odd length")

	d = stateless(t, even(topology.Fail()), rec("b", "xx", 1))
	err := d.try("in", rec("b", "xx", 1), rec("a", "x", 2))
	var failed *plan.OperatorError
	if !errors.As(err, &failed) || !errors.Is(err, errOdd) || failed.Operator != "even" || failed.Offset != 2 {
		t.Errorf("error %v", err)
	}
	if want := `topology: operator "even" failed on the record at in-0@2, key "a": odd length`; err.Error() != want {
		t.Errorf("error %q, want %q", err, want)
	}
}

func TestUndecodableRecords(t *testing.T) {
	top := topology.New()
	numbers := top.From(topology.NewTopic("in", serde.String, serde.Int64), topology.OnError(topology.DeadLetter("dead")))
	numbers.To(topology.NewTopic("out", serde.String, serde.Int64))
	d := newDriver(t, top)
	d.send("in", rec("a", "short", 1), rec("b", "\x00\x00\x00\x00\x00\x00\x00\x05", 2))
	d.expect("dead: a=short @0 leat.operator=in leat.error=value: serde: bytes do not hold a value of this type: int64: got 5 bytes, want 8 "+
		"leat.source.partition=0 leat.source.topic=in leat.source.offset=0 leat.redrives=0 leat.source.timestamp=1", "out: b=#5 @2",
		"dropped by in: dead-letter: value: serde: bytes do not hold a value of this type: int64: got 5 bytes, want 8")
}

// The sink handles records that do not encode.
func TestUnencodableRecords(t *testing.T) {
	top := topology.New(topology.OnError(topology.Skip()))
	top.From(in).To(topology.NewTopic("out", serde.String, serde.FromCodec[string]("picky", picky{})))
	d := newDriver(t, top)
	d.send("in", rec("a", "x", 1), rec("a", "bad", 2))
	d.expect("out: a=x @1", "dropped by in.to.out: error: value: serde: codec picky: will not encode")
}

type picky struct{}

func (picky) Decode(data []byte) (any, error) { return string(data), nil }

func (picky) Encode(v any) ([]byte, error) {
	if v == "bad" {
		return nil, errors.New("will not encode")
	}
	return []byte(v.(string)), nil
}
