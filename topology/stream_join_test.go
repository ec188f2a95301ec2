package topology_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// streamsTopology has an inner, a left and an outer join of two streams.
func streamsTopology(within topology.JoinWindows) *topology.Topology {
	top := topology.New()
	a, b := top.From(left), top.From(right)
	write := func(name string, s *topology.Stream[string, string]) {
		s.To(topology.NewTopic(name, serde.String, serde.String))
	}
	write("inner", a.Join("i", b, within, func(a, b string) string { return a + b }))
	write("left-join", a.LeftJoin("l", b, within, func(a, b string, found bool) string {
		if !found {
			b = "-"
		}
		return a + b
	}))
	write("outer", a.OuterJoin("o", b, within, func(a string, hasA bool, b string, hasB bool) string {
		if !hasA {
			a = "-"
		}
		if !hasB {
			b = "-"
		}
		return a + b
	}))
	return top
}

func TestStreamStreamJoins(t *testing.T) {
	d := newDriver(t, streamsTopology(topology.Within(10*ms).Grace(10*ms)))
	d.send("left", rec("k", "a", 100))
	d.expect()
	d.send("right", rec("other", "D", 100), rec("k", "B", 110), rec("k", "C", 111))
	d.expect("inner: k=aB @110", "left-join: k=aB @110", "outer: k=aB @110")
	d.commit()
	d.restart()
	// A record that is out of order but not late finds earlier partners in their order.
	d.send("left", rec("k", "b", 101))
	d.expect("inner: k=bB @110", "inner: k=bC @111", "left-join: k=bB @110", "left-join: k=bC @111", "outer: k=bB @110", "outer: k=bC @111")
	d.send("left", rec("k", "c", 121)) // its own window holds C
	d.expect("outer: other=-D @100",   // which waited for a partner until 120 had passed
		"inner: k=cC @121", "left-join: k=cC @121", "outer: k=cC @121")
	d.send("left", rec("x", "z", 121))
	d.commit()
	// z waits until 141 has passed.
	d.send("right", rec("y", "Y", 141))
	d.expect()
	d.send("right", rec("y", "Y", 142))
	d.expect("left-join: x=z- @121", "outer: x=z- @121")
	// From then on, its partners are late.
	d.send("right", rec("x", "Z", 131))
	d.expect("dropped by i: late", "dropped by l: late", "dropped by o: late")
	d.send("right", rec("x", "Z", 132), rec("w", "w", 200))
	d.expect("outer: x=-Z @132", "outer: y=-Y @141", "outer: y=-Y @142")
}

func TestStreamStreamJoinOfNulls(t *testing.T) {
	d := newDriver(t, streamsTopology(topology.Within(10*ms).Grace(0)))
	d.send("left", plan.Record{Value: []byte("a"), Timestamp: 5})
	d.expect("left-join: null=a- @5", "outer: null=a- @5", "dropped by i: null-key")
	d.send("right", plan.Record{Value: []byte("b"), Timestamp: 5})
	d.expect("outer: null=-b @5", "dropped by i: null-key", "dropped by l: null-key")
	d.send("left", gone("k", 5))
	d.expect("dropped by i: null-value", "dropped by l: null-value", "dropped by o: null-value")
}

// The window can be on one side only, and need not include the time of the record itself.
func TestStreamStreamJoinWindows(t *testing.T) {
	d := newDriver(t, streamsTopology(topology.Within(0).Before(-2*ms).After(5*ms).Grace(0)))
	d.send("left", rec("k", "a", 10))
	d.send("right", rec("k", "B", 11), rec("k", "C", 12), rec("k", "D", 15), rec("k", "E", 16))
	d.commit()
	got := strings.Join(d.output, "\n")
	for _, want := range []string{"inner: k=aC @12", "inner: k=aD @15", "outer: k=-B @11"} {
		if !strings.Contains(got, want) {
			t.Errorf("there is no %q in\n%s", want, got)
		}
	}
	if n := strings.Count(got, "inner: "); n != 2 {
		t.Errorf("%d inner results in\n%s", n, got)
	}
}

// A stream can be joined with itself. Each record is its own partner.
func TestStreamStreamSelfJoin(t *testing.T) {
	top := topology.New()
	a := top.From(left)
	a.Join("self", a, topology.Within(10*ms).Grace(0), func(a, b string) string { return a + b }).To(right)
	d := newDriver(t, top)
	d.send("left", rec("k", "a", 1), rec("k", "b", 2))
	d.expect("right: k=aa @1", "right: k=ba @2", "right: k=ab @2", "right: k=bb @2")
}

// countingSerde counts the strings that it decodes.
type countingSerde struct {
	topology.Serde[string]
	decoded int
}

func (s *countingSerde) Decode(src []byte) (string, error) {
	s.decoded++
	return s.Serde.Decode(src)
}

func TestStreamStreamJoinCachesOnlyRowsInUse(t *testing.T) {
	values := &countingSerde{Serde: serde.String}
	top := topology.New()
	top.From(topology.NewTopic[string, string]("left", serde.String, values)).
		Join("pairs", top.From(right), topology.Within(time.Hour).Grace(0), func(a, b string) string { return a[:1] + b }).
		To(topology.NewTopic("out", serde.String, serde.String))
	d := newDriver(t, top)

	d.send("left", rec("many", "a", 1), rec("many", "b", 1), rec("many", "c", 1))
	d.send("right", rec("many", "X", 1))
	d.expect("out: many=aX @1", "out: many=bX @1", "out: many=cX @1")

	const keys, size = 1000, 300
	for n := range keys {
		d.send("left", rec(fmt.Sprint(n), strings.Repeat("a", size), 1), rec("busy", "b", 1))
		if n%100 == 99 {
			d.commit()
		}
	}
	d.send("left", rec("many", "d", 1))
	d.expect("out: many=dX @1")
	var cache plan.CacheFigures
	d.tasks[0].processor.Caches(func(f plan.CacheFigures) { cache = f })
	if cache.Bytes > keys*size/4 {
		t.Errorf("the cache has %d bytes, want at most a quarter of the records' %d", cache.Bytes, keys*size)
	}
	if cache.Misses > 0 {
		t.Errorf("the join read the store %d times, want no reads for new or busy keys", cache.Misses)
	}

	d.send("left", rec("1", "c", 2))
	values.decoded = 0
	d.send("right", rec("1", "X", 3), rec("1", "Y", 3))
	d.expect("out: 1=aX @3", "out: 1=cX @3", "out: 1=aY @3", "out: 1=cY @3")
	if values.decoded != 1 {
		t.Errorf("the released record was decoded %d times for its partners, want once", values.decoded)
	}
}

func TestLeftJoinKeepsItsCacheLimitWhenTheWatermarkJumps(t *testing.T) {
	const keys, limit = 1000, 32 << 10
	var d *driver
	var largest int64
	top := topology.New()
	top.From(left).LeftJoin("pairs", top.From(right), topology.Within(time.Second).Grace(0), func(_, _ string, _ bool) string {
		d.tasks[0].processor.Caches(func(f plan.CacheFigures) { largest = max(largest, f.Bytes) })
		return "alone"
	}).To(topology.NewTopic("out", serde.String, serde.String))
	d = newDriver(t, top)
	d.cacheBytes = limit
	d.restart()

	var want []string
	for n := range keys {
		key := fmt.Sprintf("%04d", n)
		d.send("left", rec(key, strings.Repeat("a", 300), 1))
		want = append(want, "out: "+key+"=alone @1")
	}
	d.commit()
	d.send("right", rec("other", "X", time.Hour.Milliseconds()))
	d.expect(want...)

	const oneRow = 2 << 10
	if largest == 0 || largest > limit+oneRow {
		t.Errorf("the cache peaked at %d bytes, want a nonempty cache within one row of its limit, %d", largest, limit)
	}
}

// loseIndexes restarts the tasks with empty index stores, as after an upgrade from Leat 0.2.
func (d *driver) loseIndexes() {
	for _, task := range d.tasks {
		for name := range task.stores {
			if strings.HasSuffix(name, plan.IndexSuffix) {
				task.stores[name] = newFakeStore()
			}
		}
	}
	d.restart()
}

// newOuterJoinDriver runs an outer join in which the first stream waits for 2 seconds, and the second for 1.
func newOuterJoinDriver(t *testing.T) *driver {
	top := topology.New()
	top.From(left).OuterJoin("pairs", top.From(right), topology.Within(time.Second).After(2*time.Second).Grace(0),
		func(a string, _ bool, b string, _ bool) string { return (a + b)[:1] }).
		To(topology.NewTopic("out", serde.String, serde.String))
	return newDriver(t, top)
}

func TestOuterJoinReadsLittleAtAStart(t *testing.T) {
	slow.Extra(t)
	const keys, size = 500, 100 << 10
	d := newOuterJoinDriver(t)
	var want []string
	for n := range keys {
		key := fmt.Sprintf("%03d", n)
		d.send("left", rec(key, strings.Repeat("a", size), 1))
		want = append(want, "out: "+key+"=a @1")
	}
	d.commit()
	store := d.tasks[0].stores["pairs"]
	store.scanned = 0
	d.restart()
	d.send("right", rec("other", "X", 2001))
	d.expect()
	if store.scanned > keys*size/10 {
		t.Errorf("the join has scanned %d bytes, want at most a tenth of %d", store.scanned, keys*size)
	}
	d.send("right", rec("other", "X", 2002))
	d.expect(want...)
}

// Unmatched records are emitted by deadline, then by timestamp, and then by key. That also holds if the index is filled from the
// store, and the task restarts after each step.
func TestOrderOfUnmatchedRecords(t *testing.T) {
	keys := []string{"", "\x00", "k", "k\x00", "k\x00a", "k\x01", "ka"}
	padding := strings.Repeat(".", 20<<10)
	var want []string
	for _, result := range []string{"B @1009", "a @10", "B @1010", "a @11"} {
		for _, key := range keys {
			if result[0] == 'B' {
				key = "second " + key
			}
			want = append(want, "out: "+key+"="+result)
		}
	}
	for _, losesIndex := range []bool{false, true} {
		d := newOuterJoinDriver(t)
		for _, at := range []int64{10, 11, 1009, 1010} {
			for _, key := range slices.Backward(keys) {
				if at < 1000 {
					d.send("left", rec(key, "a"+padding, at))
				} else {
					d.send("right", rec("second "+key, "B"+padding, at))
				}
			}
		}
		d.commit()
		if losesIndex {
			d.indexWithRestarts(len(want))
		}
		d.send("left", rec("last", "z", 5000))
		d.expect(want...)
	}
}

// indexWithRestarts empties the index of the join "pairs", and restarts the task after each step that fills it.
func (d *driver) indexWithRestarts(entries int) {
	d.loseIndexes()
	index := d.tasks[0].stores["pairs"+plan.IndexSuffix]
	d.interrupted = true
	defer func() { d.interrupted = false }()
	steps := 0
	for ; len(index.keys) <= entries; steps++ { // one more row holds the coverage
		if err := d.tasks[0].processor.Punctuate(); err != nil || steps > entries {
			d.t.Fatalf("the index has %d rows after %d steps, error %v", len(index.keys), steps, err)
		}
		d.commit()
		d.restart()
	}
	if steps < 2 {
		d.t.Errorf("the index was filled in %d steps, want several", steps)
	}
}

// joinModel computes the results of the joins above.
type joinModel struct {
	before, after, grace, now int64
	kept                      []*modelRecord
	results                   []string
}

type modelRecord struct {
	right      bool
	key, value string
	at         int64
	joined     bool
}

func (m *joinModel) deadline(r *modelRecord) int64 {
	if r.right {
		return r.at + m.before + m.grace
	}
	return r.at + m.after + m.grace
}

func (m *joinModel) emit(kind, key, a, b string, at int64) {
	m.results = append(m.results, fmt.Sprintf("%s: %s=%s%s @%d", kind, key, a, b, at))
}

func (m *joinModel) take(r *modelRecord) {
	m.now = max(m.now, r.at)
	if r.at+m.grace < m.now {
		return
	}
	for _, p := range m.kept {
		a, b := p, r
		if p.right {
			a, b = r, p
		}
		if p.right == r.right || p.key != r.key || b.at < a.at-m.before || b.at > a.at+m.after {
			continue
		}
		for _, kind := range []string{"inner", "left-join", "outer"} {
			m.emit(kind, r.key, a.value, b.value, max(a.at, b.at))
		}
		a.joined = true
		b.joined = true
	}
	m.kept = append(m.kept, r)
}

func (m *joinModel) end() []string {
	for _, r := range m.kept {
		if r.joined || m.deadline(r) >= m.now {
			continue
		}
		a, b := r.value, "-"
		if r.right {
			a, b = b, a
		}
		if !r.right {
			m.emit("left-join", r.key, a, b, r.at)
		}
		m.emit("outer", r.key, a, b, r.at)
	}
	slices.Sort(m.results)
	return m.results
}

// The results depend only on the records and their order, not on cache sizes, restarts, commits and the age of the index.
func TestStreamStreamJoinsAgainstModel(t *testing.T) {
	for seed := range slow.Rounds[uint64](12, 60) {
		random := rand.New(rand.NewPCG(seed, 0))
		m := &joinModel{before: random.Int64N(40), after: random.Int64N(40), grace: random.Int64N(30)}
		d := newDriver(t, streamsTopology(topology.Within(time.Duration(m.before)*ms).After(time.Duration(m.after)*ms).Grace(time.Duration(m.grace)*ms)))
		d.cacheBytes = 1 << (4 + random.IntN(14))
		d.restart()
		at := int64(0)
		tail := "."
		if seed%6 == 0 {
			tail = strings.Repeat(".", 20<<10) // so large that two can't share a store row
		}
		for n := range 400 {
			at += random.Int64N(5)
			r := &modelRecord{right: random.IntN(2) == 0, key: fmt.Sprint("k", random.IntN(5)), value: fmt.Sprint(n, tail), at: max(0, at-random.Int64N(40))}
			m.take(r)
			topic := "left"
			if r.right {
				topic = "right"
			}
			d.send(topic, rec(r.key, r.value, r.at))
			switch random.IntN(20) {
			case 0:
				d.commit()
			case 1:
				d.commit()
				d.restart()
			case 2:
				d.commit()
				d.loseIndexes()
			}
		}
		// Far past every window but the last record's.
		last := &modelRecord{key: "last", value: "x", at: at + 1000}
		m.take(last)
		d.send("left", rec(last.key, last.value, last.at))
		d.commit()
		want := m.end()
		slices.Sort(d.output)
		if !slices.Equal(d.output, want) {
			t.Fatalf("seed %d: got %d results, want %d\n%s", seed, len(d.output), len(want), firstDifference(d.output, want))
		}
		for _, task := range d.tasks {
			for name, store := range task.stores {
				isCoverage := func(key string) bool { return len(key) == 1 }
				if rows := slices.DeleteFunc(store.rows(), isCoverage); len(rows) > 1 {
					t.Errorf("seed %d: store %s keeps %v", seed, name, rows)
				}
			}
		}
	}
}

func firstDifference(got, want []string) string {
	for i := range max(len(got), len(want)) {
		g, w := "nothing", "nothing"
		if i < len(got) {
			g = got[i]
		}
		if i < len(want) {
			w = want[i]
		}
		if g != w {
			return fmt.Sprintf("at %d: got %s, want %s", i, g, w)
		}
	}
	return ""
}

func TestMistakesOfStreamJoins(t *testing.T) {
	top := topology.New()
	a, b := top.From(left), top.From(right)
	join := func(a, b string) string { return a + b }
	a.Join[string, string]("nothing", b, topology.Within(ms), nil)
	a.Join("odd", b, topology.Within(time.Microsecond), join)
	a.Join("backwards", b, topology.Within(ms).Before(-2*ms), join)
	a.Join("graceless", b, topology.Within(ms).Grace(-ms), join)
	a.Join("afar", topology.New().From(right), topology.Within(ms), join)
	a.Join("unwritten", b.MapValues(func(v string) secret { return secret{len(v)} }), topology.Within(ms), func(a string, _ secret) string { return a })
	_, err := top.Build()
	golden(t, "mistakes-stream-joins.txt", err.Error()+"\n")
}
