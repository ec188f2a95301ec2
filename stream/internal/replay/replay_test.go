package replay

import (
	"bytes"
	"encoding/json"
	"fmt"
	"math"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/prop"
	"github.com/leatlog/leat/state/memory"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestParseRange(t *testing.T) {
	now := time.Date(2026, 3, 2, 12, 0, 0, 0, time.UTC)
	for text, want := range map[string]string{
		"..":                          "start..end",
		"start..2026-03-01":           "start..2026-03-01T00:00:00Z",
		"36h..30m":                    "2026-03-01T00:00:00Z..2026-03-02T11:30:00Z",
		"2026-03-01T12:00+01:00..end": "2026-03-01T11:00:00Z..end",
		"2026-03-01T12:00:00.5..":     "2026-03-01T12:00:00.5Z..end",
		"1h..2h":                      "is empty",
		"end..":                       `invalid time "end"`,
		"2026-03-01":                  "FROM..TO",
	} {
		r, err := ParseRange(text, now)
		wrongRange := err == nil && r.String() != want
		wrongError := err != nil && !strings.Contains(err.Error(), want)
		if wrongRange || wrongError {
			t.Errorf("%s: %v, %v, want %s", text, r, err, want)
		}
	}
}

func TestCut(t *testing.T) {
	times := []int64{10, 30, 20, 50, 35, 60, 45, 70, 80, 90}
	for _, c := range []struct {
		times      Range
		until      int64
		begin, end int64
		skipped    bool
	}{
		{Range{earliest, latest}, earliest, 0, 10, false},
		{Range{15, 40}, earliest, 0, 5, false},
		{Range{40, 50}, earliest, 1, 7, true}, // from the record that has set the partition time, to the one that is out of order
		{Range{40, 50}, 75, 1, 9, true},
	} {
		cutter := newCutter(c.times, c.until, plan.Guards{}, 0, 4)
		for offset, at := range times {
			cutter.add(&plan.Record{Offset: int64(offset), Timestamp: at}, at, true)
		}
		if cutter.cut != (cut{c.begin, c.end}) || cutter.skipped != c.skipped || cutter.records != c.end-c.begin || cutter.passed != 50 || cutter.unprocessed != 35 {
			t.Errorf("%+v: %+v", c, cutter)
		}
	}
}

func TestTolerance(t *testing.T) {
	type hidden struct {
		sum   float64
		names map[string]*int
	}
	type cycle struct{ next *cycle }
	a, b := &cycle{}, &cycle{}
	a.next = a
	b.next = b
	for _, c := range []struct {
		a, b any
		want bool
	}{
		{1e9, 1e9 + 100, true}, {1e9, 1e9 + 10000, false}, {0.0, 1e-7, true}, {math.NaN(), math.NaN(), true}, {math.Inf(1), 1e300, false},
		{int64(1e9), int64(1e9 + 1), false}, {nil, 0, false}, {[]any{1.0}, []any{1.0, 2.0}, false}, {a, b, false},
		{hidden{1, map[string]*int{"a": new(1)}}, hidden{1 + 1e-9, map[string]*int{"a": new(1)}}, true},
		{hidden{1, map[string]*int{"a": new(1)}}, hidden{1, map[string]*int{"a": new(2)}}, false},
		{hidden{1, nil}, hidden{1, map[string]*int{"a": nil}}, false},
	} {
		if got := tolerance(1e-6).equal(reflect.ValueOf(c.a), reflect.ValueOf(c.b), 0); got != c.want {
			t.Errorf("%v and %v: %v", c.a, c.b, got)
		}
	}
}

// The records of a stream with the same time and key find their partners within the tolerance, whatever their order is.
func TestMatchOfJSON(t *testing.T) {
	s := &scratch{backend: memory.New()}
	side := func(values ...string) *rows {
		sorted, err := s.newRows(t.Context(), false)
		must(t, err)
		for _, v := range values {
			must(t, sorted.add(&plan.Record{Timestamp: 1, Value: json.RawMessage(v)}, false))
		}
		must(t, sorted.flush())
		return sorted
	}
	deployed := side(`{"a":1,"b":0.3}`, `3`, `3`, `7.0`, `{"id":1000000001}`, `{"a":2,"removed":0}`)
	replayed := side(`7.00000001`, `3`, `{"b":0.30000000000000004,"a":1}`, `{"id":1000000002}`, `{"a":2}`)
	c := &comparison{replay: &replay{Config: Config{Tolerance: 1e-6}}, output: &output{Topic: plan.Topic{ValueFormat: "json(T)"}}}
	found := map[string]int{}
	match(deployed.all(t.Context()), replayed.all(t.Context()), c.equal, func(old, replay *row) {
		found[fmt.Sprint(old != nil, replay != nil, old != nil && replay != nil && c.equal(old, replay))]++
	})
	must(t, deployed.err)
	must(t, replayed.err)
	if got, want := fmt.Sprint(found), "map[true false false:1 true true false:2 true true true:3]"; got != want {
		t.Errorf("pairs by the sides that they have, and whether they are equal: %s, want %s", got, want)
	}
}

// Readers of a scratch topic see no aborted record, even if it was too large to wait in memory.
func TestScratchLog(t *testing.T) {
	s := &scratch{backend: memory.New(), logs: map[string][]*log{}}
	must(t, s.create(t.Context(), "topic", 1))
	l := s.logs["topic"][0]
	write := func(size int, keys ...string) {
		for _, key := range keys {
			must(t, l.append(1, []byte(key), bytes.Repeat([]byte{1}, size), []plan.Header{{Key: "h", Value: []byte(key)}}))
		}
	}
	write(1, "a", "b", "c")
	must(t, l.commit())
	write(batchBytes, "aborted", "aborted")
	must(t, l.abort())
	write(1, "d", "e", "f")
	must(t, l.commit())
	write(batchBytes, "open")
	must(t, l.purge(2))
	var got []string
	for feed, caughtUp := l.feed(2), false; !caughtUp; {
		chunk, err := feed.Next()
		must(t, err)
		for _, r := range chunk.Records {
			got = append(got, fmt.Sprintf("%d:%s%s", r.Offset, r.Key, r.Headers[0].Value))
		}
		caughtUp = chunk.CaughtUp
	}
	if fmt.Sprint(got) != "[2:cc 3:dd 4:ee 5:ff]" {
		t.Errorf("read %v", got)
	}
}

// Replay once parsed an operator's description, and mistook a processor's dead-letter topic for a timer.
func TestOnlyResultsOfTimersWaitForTheWatermark(t *testing.T) {
	for time, closes := range map[prop.Time]int64{prop.Timeless: 0, prop.EventTimers: 8} {
		n := &node{Operator: plan.Operator{Detail: "dead letters to bad", Properties: prop.Pure(prop.Step, prop.SameKeys, prop.Records)}}
		n.stores = []*node{{}}
		n.Past = prop.AllPast
		n.Time = time
		if s := n.widen(span{first: 7, last: 7}); s.first != earliest || s.closes != closes {
			t.Errorf("with time %q the span is %+v, want it to close at %d", time, s, closes)
		}
	}
}

// Two tasks write the same new key to a compacted topic. Which of them is the last depends on timing.
func TestLastRecordOfANewKeyIsInDoubt(t *testing.T) {
	top := topology.New()
	in := top.From(topology.NewTopic("in", serde.String, serde.String))
	in.To(topology.NewTopic("same-keys", serde.String, serde.String, topology.Compacted()))
	in.SelectKey(strings.ToUpper).To(topology.NewTopic("new-keys", serde.String, serde.String, topology.Compacted()))
	built, err := top.Build()
	must(t, err)
	for _, o := range newGraph(plan.Open(built), "app").outputs {
		if doubts := o.doubts(); (len(doubts) > 0) != (o.name == "new-keys") {
			t.Errorf("the doubts about %s are %q", o.name, doubts)
		}
	}
}
