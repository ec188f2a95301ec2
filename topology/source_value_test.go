package topology_test

import (
	"bytes"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

type parcel struct {
	City   string
	Weight int
}

type parcels = topology.Stream[string, parcel]

var parcelTopic = topology.NewTopic("in", serde.String, serde.JSON[parcel]())

// reordered is valid, but not what the serde would write.
const reordered, reencoded = `{"weight":2,"city":"Oslo"}`, `{"City":"Oslo","Weight":2}`

func TestValuesThatAreOnlyCountedAreNotDecoded(t *testing.T) {
	count := func(s *parcels) { s.GroupByKey().Count("n") }
	perMinute := func(s *parcels) *topology.WindowedGroup[string, parcel] {
		g := s.GroupByKey().Window(topology.Tumbling(time.Minute))
		g.Count("n")
		return g
	}
	for name, c := range map[string]struct {
		option  topology.SourceOption
		use     func(*parcels)
		decodes bool
	}{
		"count":         {use: count},
		"windows":       {use: func(s *parcels) { perMinute(s) }},
		"late records":  {use: func(s *parcels) { perMinute(s).Late().Peek(func(parcel) {}) }, decodes: true},
		"second reader": {use: func(s *parcels) { count(s); s.Peek(func(parcel) {}) }, decodes: true},
		"reduce":        {use: func(s *parcels) { s.GroupByKey().Reduce("r", func(a, _ parcel) parcel { return a }) }, decodes: true},
		"policy":        {topology.OnError(topology.Skip()), count, true},
		"event time":    {topology.EventTime(func(parcel) time.Time { return time.UnixMilli(1) }), count, true},
		"moves time":    {topology.MovesTime(func(parcel) bool { return true }), count, true},
	} {
		top := topology.New()
		if c.option == nil {
			c.option = topology.Named("in")
		}
		c.use(top.From(parcelTopic, c.option))
		d := newDriver(t, top)
		err := d.try("in", rec("k", "invalid", 1))
		if noticed := errors.Is(err, serde.ErrFormat) || len(d.dropped) > 0; noticed != c.decodes {
			t.Errorf("%s: an invalid value gave %v and %q", name, err, d.dropped)
		}
	}
}

func TestCountsOfValuesThatAreNotDecoded(t *testing.T) {
	top := topology.New()
	counts := topology.NewTopic("out", serde.String, serde.Int64)
	top.From(parcelTopic).GroupByKey().Count("n").To(counts)
	d := newDriver(t, top)
	p := d.tasks[0].processor
	p.Observe(plan.Observation{Elapsed: func() time.Duration { return 0 }, Sampled: []string{"in", "in.group-by-key"}})
	d.send("in", rec("k", reordered, 1), rec("k", "invalid", 2), plan.Record{Key: []byte("k"), Timestamp: 3})
	d.commit()
	if want := []string{"out: k=#2 @2"}; !slices.Equal(d.output, want) {
		t.Errorf("got %q, want %q", d.output, want)
	}
	p.Operators(func(f plan.OperatorFigures) {
		if f.Operator != "in" && f.Operator != "in.group-by-key" {
			return
		}
		if s := f.Samples; len(s) != 2 || *s[0].Value != reencoded || *s[1].Value != "invalid" {
			t.Errorf("%s has the samples %+v", f.Operator, s)
		}
	})

	top = topology.New()
	top.From(topology.NewTopic("in", serde.String, serde.JSON[*parcel]())).GroupByKey().Count("n").To(counts)
	d = newDriver(t, top)
	d.send("in", rec("k", reordered, 1), rec("k", "null", 2))
	d.commit()
	if want := []string{"out: k=#1 @1"}; !slices.Equal(d.output, want) {
		t.Errorf("pointers: got %q, want %q", d.output, want)
	}
}

// repartitioned returns the values that the first task has written to internal topics.
func (d *driver) repartitioned() (values []string) {
	for _, r := range d.tasks[0].internal {
		values = append(values, string(r.record.Value))
	}
	d.tasks[0].internal = nil
	return values
}

func TestUnchangedValuesAreNotEncodedAgain(t *testing.T) {
	always := func(parcel) bool { return true }
	for name, c := range map[string]struct {
		before    func(*parcels) *parcels
		src, want string
	}{
		"filter":        {func(s *parcels) *parcels { return s.Filter(always) }, reordered, reordered},
		"branch":        {func(s *parcels) *parcels { b := s.Branch(always); return b[0].Merge(b[1]) }, reordered, reordered},
		"unknown field": {func(s *parcels) *parcels { return s }, `{"City":"Oslo","Weight":2,"Phone":"123"}`, reencoded},
		"map": {func(s *parcels) *parcels {
			return s.Filter(func(parcel) bool { return false }).Merge(s.MapValues(func(parcel) parcel { return parcel{} }))
		}, reordered, `{"City":"","Weight":0}`},
		"whole record": {func(s *parcels) *parcels {
			return s.FilterRecord(func(*topology.Record[string, parcel]) (bool, error) { return true, nil })
		}, reordered, reencoded},
	} {
		top := topology.New()
		s := c.before(top.From(parcelTopic))
		s.GroupBy("by-city", func(p parcel) string { return p.City }).Reduce("r", func(a, _ parcel) parcel { return a })
		d := newDriver(t, top)
		if _, err := d.tasks[0].processor.Process(0, []plan.Record{rec("k", c.src, 1), rec("k", c.src, 2)}); err != nil {
			t.Fatal(err)
		}
		if got := d.repartitioned(); len(got) != 2 || got[1] != c.want {
			t.Errorf("%s: the repartition topic has %q, want %s as the second value", name, got, c.want)
		}
	}
}

// numbered gets a new id each time that it is decoded.
type numbered struct{ ID int }

func (n *numbered) UnmarshalJSON([]byte) error {
	n.ID = 7
	return nil
}

func TestSourceBytesThatMustNotBeCopied(t *testing.T) {
	last := func(top *topology.Topology, values ...string) string {
		d := newDriver(t, top)
		for _, v := range values {
			if _, err := d.tasks[0].processor.Process(0, []plan.Record{rec("k", v, 1)}); err != nil {
				t.Fatal(err)
			}
		}
		return d.repartitioned()[len(values)-1]
	}
	top := topology.New()
	top.From(parcelTopic).Repartition("r").Peek(func(parcel) {})
	if got := last(top, reordered, `{"city":"Oslo","weight":2,"photo":"`+strings.Repeat("x", 1<<20)+`"}`); got != reencoded {
		t.Errorf("a record with a large unknown field became %.100s", got)
	}
	top = topology.New()
	top.From(topology.NewTopic("in", serde.String, serde.JSON[struct{ N []numbered }]())).Repartition("r").Peek(func(struct{ N []numbered }) {})
	if got := last(top, `{"N":[{}]}`, `{"N":[{}]}`); got != `{"N":[{"ID":7}]}` {
		t.Errorf("a value with its own decoding became %s", got)
	}
}

func TestJoinsKeepTheBytesOfTheirInputAndOutputsDoNot(t *testing.T) {
	top := topology.New()
	a := top.From(parcelTopic)
	b := top.From(topology.NewTopic("other", serde.String, parcelTopic.Value))
	a.To(topology.NewTopic("copy", serde.String, parcelTopic.Value))
	heavier := b.MapValues(func(p parcel) parcel { p.Weight = 5; return p })
	a.Join("j", heavier, topology.Within(time.Second), func(a, b parcel) int64 { return int64(a.Weight + b.Weight) }).
		To(topology.NewTopic("out", serde.String, serde.Int64))
	d := newDriver(t, top)
	d.send("in", rec("first", reordered, 1), rec("k", reordered, 1))
	d.send("other", rec("second", reordered, 2), rec("l", reordered, 2))
	d.commit()
	d.expect("copy: first="+reencoded+" @1", "copy: k="+reencoded+" @1")
	stored := 0
	for _, row := range d.tasks[0].stores["j"].values {
		stored += bytes.Count(row, []byte(reordered))
	}
	if stored != 1 {
		t.Errorf("the store has the bytes of %d source records, want 1", stored)
	}
	d.restart()
	d.send("other", rec("k", reordered, 3))
	d.send("in", rec("l", reencoded, 4))
	d.expect("out: k=#7 @3", "copy: l="+reencoded+" @4", "out: l=#7 @4")
}

func TestPointersAndOtherSerdesAreEncodedAgain(t *testing.T) {
	top := topology.New()
	pointers := top.From(topology.NewTopic("in", serde.String, serde.JSON[*parcel]()))
	pointers.Filter(func(p *parcel) bool { p.Weight++; return true }).Repartition("r").Peek(func(*parcel) {})
	d := newDriver(t, top)
	if _, err := d.tasks[0].processor.Process(0, []plan.Record{rec("k", reordered, 1), rec("k", reordered, 1)}); err != nil {
		t.Fatal(err)
	}
	if got, want := d.repartitioned(), slices.Repeat([]string{`{"City":"Oslo","Weight":3}`}, 2); !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}

	top = topology.New()
	top.From(parcelTopic).Repartition("r", topology.ValueSerde(serde.WithName("other", parcelTopic.Value))).Peek(func(parcel) {})
	d = newDriver(t, top)
	if _, err := d.tasks[0].processor.Process(0, []plan.Record{rec("k", reordered, 1), rec("k", reordered, 1)}); err != nil {
		t.Fatal(err)
	}
	if got := d.repartitioned(); !slices.Equal(got, []string{reencoded, reencoded}) {
		t.Errorf("got %q, want %s", got, reencoded)
	}
}

// The redriven record enters downstream of the source, so it must not reuse the bytes of the latest source record.
func TestRedrivenValuesAreEncodedAgain(t *testing.T) {
	top := topology.New(topology.OnError(topology.DeadLetter("dead")))
	broken := true
	s := top.From(parcelTopic)
	s.Merge(s).Filter(func(parcel) bool {
		if broken {
			panic("refused")
		}
		return true
	}).Repartition("r").To(topology.NewTopic("out", serde.String, parcelTopic.Value))
	d := newDriver(t, top)
	d.isolating = true
	d.restart()
	d.send("in", rec("k", reordered, 1))
	d.output = nil
	d.dropped = nil
	broken = false
	d.redrive()
	d.expect("out: k="+reencoded+" @1", "out: k="+reencoded+" @1")
}
