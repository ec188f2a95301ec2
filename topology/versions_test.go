package topology_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/state"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// versionedTopology has a versioned table of users, its updates, and lookups by clicks: direct,
// filtered and mapped.
func versionedTopology(history time.Duration, opts ...topology.StoreOption) *topology.Topology {
	top := topology.New()
	table := top.From(users).ToVersionedTable("users-table", history, opts...)
	table.To(strings2("updates"))
	clicks := top.From(in)
	write := func(name string, s *topology.Stream[string, string]) {
		s.To(strings2(name))
	}
	write("joined", clicks.JoinTable(table, func(click, user string) string { return click + " by " + user }))
	short := table.Filter(func(v string) bool { return len(v) < 4 }).
		MapRows(func(k, v string) (string, bool) { return k + strings.ToUpper(v), true })
	write("short", clicks.LeftJoinTable(short, func(click, user string, found bool) string { return fmt.Sprint(click, " of ", user, " ", found) }))
	return top
}

// click looks a key up as of a time and expects a value, or "" for nothing.
func (d *driver) click(key string, at int64, want string) {
	d.t.Helper()
	d.send("in", rec(key, "x", at))
	lines := []string{fmt.Sprintf("short: %s=x of  false @%d", key, at)}
	if want != "" {
		found := fmt.Sprintf("joined: %s=x by %s @%d", key, want, at)
		if len(want) < 4 {
			lines[0] = fmt.Sprintf("short: %s=x of %s%s true @%d", key, key, strings.ToUpper(want), at)
		}
		lines = append([]string{found}, lines...)
	}
	d.expect(lines...)
}

// A stream finds the value that its key had at the time of the record, in any order, over restarts
// and with caches of any size.
func TestVersionedJoinIsAsOfTheRecordsTime(t *testing.T) {
	for _, cache := range []int{0, 1 << 20} {
		d := newDriver(t, versionedTopology(100*ms))
		d.cacheBytes = cache
		d.restart()
		d.send("users", rec("a", "Ada", 100), rec("a", "Adele", 120), rec("a", "Ann", 110), rec("b", "Bob", 130))
		check := func() {
			t.Helper()
			d.click("a", 99, "")
			d.click("a", 100, "Ada")
			d.click("a", 109, "Ada")
			d.click("a", 110, "Ann")
			d.click("a", 119, "Ann")
			d.click("a", 120, "Adele")
			d.click("a", 190, "Adele")
			d.click("b", 129, "")
			d.click("b", 130, "Bob")
			d.click("c", 130, "")
		}
		d.commit()
		d.output = nil // when updates are emitted depends on the cache size
		check()
		d.restart()
		check()
		d.send("users", gone("a", 115))
		d.click("a", 114, "Ann")
		d.click("a", 115, "")
		d.click("a", 120, "Adele")
		d.send("users", gone("a", 140))
		d.commit()
		d.expect("updates: a=null @140")
		d.click("a", 139, "Adele")
		d.click("a", 140, "")
		d.restart()
		d.click("a", 139, "Adele")
		d.click("a", 1000, "")
	}
}

// Updates have the latest values, once for each commit. A record that is out of order changes only
// the past, which is not emitted.
func TestVersionedTableEmitsLatestValues(t *testing.T) {
	d := newDriver(t, versionedTopology(time.Minute))
	d.send("users", rec("a", "1", 10), rec("a", "2", 20), rec("a", "0", 5), rec("b", "1", 20), gone("b", 30))
	d.commit()
	d.expect("updates: a=2 @20")
	d.send("users", rec("a", "1.5", 15), gone("a", 19))
	d.commit()
	d.expect()
	d.send("users", gone("a", 25), rec("b", "0", 25))
	d.commit()
	d.expect("updates: a=null @25")
	for n := range int64(2) { // the key is already deleted
		d.send("users", gone("a", 25+n))
		d.commit()
		d.expect()
		d.restart()
	}
	d.send("users", gone("a", 26), rec("a", "again", 27), rec("c", "brief", 27), gone("c", 28))
	d.commit()
	d.expect("updates: a=again @27")
}

// A deletion is a version too. An older version that arrives later is inserted before the deletion.
func TestRemovalOfAVersionAndWhatIsOlder(t *testing.T) {
	d := newDriver(t, versionedTopology(time.Minute))
	d.send("users", gone("a", 20), rec("a", "old", 10))
	d.click("a", 9, "")
	d.click("a", 15, "old")
	d.click("a", 20, "")
	d.commit()
	d.expect()
	d.restart()
	d.click("a", 15, "old")
	d.click("a", 25, "")
}

// Of several versions with the same timestamp the last one counts.
func TestVersionsOfTheSameTime(t *testing.T) {
	d := newDriver(t, versionedTopology(time.Minute))
	d.send("users", rec("a", "1", 10), rec("a", "2", 10), rec("b", "x", 10), rec("b", "y", 20), rec("b", "z", 10), rec("c", "1", 10), gone("c", 10))
	d.commit()
	d.expect("updates: a=2 @10", "updates: b=y @20")
	d.click("a", 10, "2")
	d.click("b", 10, "z")
	d.click("c", 10, "")
	d.send("users", gone("b", 10))
	d.click("b", 15, "")
	if rows := len(d.tasks[0].stores["users-table"].keys); rows != 5 {
		t.Errorf("%d rows, want a version of a, two of b, one of c and the clock row", rows)
	}
}

// Records older than the history are dropped and counted. A lookup that far back finds the key's latest value only if
// that value already existed at the time. The history is measured from the time of the record's turn.
func TestVersionsBeyondTheHistory(t *testing.T) {
	d := newDriver(t, versionedTopology(100*ms))
	d.send("users", rec("a", "old", 50), rec("b", "1", 50), rec("b", "2", 60))
	d.send("users", rec("c", "kept", 0), rec("b", "3", 200), rec("d", "late", 99), rec("d", "in", 100), gone("a", 99))
	d.expect("dropped by users-table: late", "dropped by users-table: late")
	d.commit()
	d.expect("updates: a=old @50", "updates: b=3 @200", "updates: c=kept @0", "updates: d=in @100")
	for range 2 {
		d.click("a", 50, "old")
		d.click("a", 49, "")
		d.click("b", 100, "2")
		d.click("b", 99, "")
		d.click("b", 60, "")
		d.click("b", 200, "3")
		d.click("c", 0, "kept")
		d.click("d", 99, "")
		d.restart()
	}
	d.warnings = nil
	d.click("b", 900, "3")
	d.click("b", 100, "")
	if want := "keep a history that is 700ms longer"; len(d.warnings) == 0 || !strings.Contains(d.warnings[0], want) {
		t.Errorf("warnings %q, want %q", d.warnings, want)
	}
}

// Null keys are dropped; an inner join drops null values, and keys that are null.
func TestVersionedTableOfNull(t *testing.T) {
	d := newDriver(t, versionedTopology(time.Minute))
	d.send("users", plan.Record{Value: []byte("nobody"), Timestamp: 1})
	d.expect("dropped by users-table: null-key")
	d.send("in", plan.Record{Key: []byte("a"), Timestamp: 2})
	d.expect("dropped by in.join-table: null-value", "dropped by in.left-join-table: null-value")
	d.send("in", plan.Record{Value: []byte("x"), Timestamp: 3})
	d.expect("short: null=x of  false @3", "dropped by in.join-table: null-key")
}

// Filter and MapRows of a versioned table are versioned. Other operators use its latest values.
func TestVersionedTablesInTables(t *testing.T) {
	top := topology.New()
	a := top.From(left).ToVersionedTable("a", time.Minute)
	b := top.From(right).ToVersionedTable("b", time.Minute)
	a.Join(b, func(a, b string) string { return a + b }).To(strings2("both"))
	foreign := a.JoinForeign("foreign", b, func(v string) string { return v }, func(a, b string) string { return a + "->" + b })
	foreign.To(strings2("foreign"))
	groups := a.GroupRows("by-value", func(k, v string) (string, string) { return v, k })
	groups.Count("n").To(counts)
	d := newDriver(t, top)
	commit := func() []string {
		for range 3 { // through the internal topics
			d.commit()
		}
		lines := d.output
		d.output = nil
		slices.Sort(lines)
		return lines
	}
	expect := func(want ...string) {
		t.Helper()
		if got := commit(); !slices.Equal(got, want) {
			t.Errorf("got\n\t%s\nwant\n\t%s", strings.Join(got, "\n\t"), strings.Join(want, "\n\t"))
		}
	}
	d.send("left", rec("k", "v", 10))
	d.send("right", rec("k", "w", 20), rec("v", "V", 20))
	commit()
	d.send("left", rec("k", "older", 5))
	d.send("right", rec("k", "older", 15), gone("k", 19), rec("v", "older", 5))
	expect()
	d.send("left", rec("k", "u", 11))
	expect("both: k=uw @11", "counts: u=#1 @11", "counts: v=#0 @11", "foreign: k=null @11")
}

// The stream of an aggregation can become a versioned table.
func TestVersionedAggregation(t *testing.T) {
	top := topology.New()
	s := top.From(in)
	n := s.GroupByKey().Count("n")
	versioned := n.Stream().ToVersionedTable("n-versions", time.Minute)
	seen := top.From(users).LeftJoinTable(versioned, func(v string, n int64, found bool) string { return fmt.Sprint(v, n, found) })
	seen.To(joined)
	d := newDriver(t, top)
	d.send("in", rec("a", "x", 10))
	d.commit()
	d.send("in", rec("a", "x", 20))
	d.commit()
	d.send("users", rec("a", "?", 9), rec("a", "?", 10), rec("a", "?", 19), rec("a", "?", 20))
	d.expect("joined: a=?0 false @9", "joined: a=?1 true @10", "joined: a=?1 true @19", "joined: a=?2 true @20")
}

// The policy handles values that do not encode, which leave no trace.
func TestVersionedTableErrors(t *testing.T) {
	refusing := refusing{serde.String}
	build := func(opts ...topology.StoreOption) *topology.Topology {
		top := topology.New()
		table := top.From(in).ToVersionedTable("t", time.Minute, append(opts, topology.ValueSerde[string](refusing))...)
		table.To(strings2("out"))
		return top
	}
	err := newDriver(t, build()).try("in", rec("a", "bad", 1))
	if err == nil || !strings.Contains(err.Error(), `operator "t" failed on the record at in-0@0, key "a": value: it is bad`) {
		t.Errorf("err = %v", err)
	}
	d := newDriver(t, build(topology.OnError(topology.Skip())))
	d.send("in", rec("a", "fine", 1), rec("a", "bad", 1000), rec("a", "too", 2))
	d.commit()
	d.expect("out: a=too @2", "dropped by t: error: value: it is bad")
}

// refusing is a serde that does not encode one value.
type refusing struct{ topology.Serde[string] }

func (p refusing) Append(dst []byte, v string) ([]byte, error) {
	if v == "bad" {
		return nil, errors.New("it is bad")
	}
	return p.Serde.Append(dst, v)
}

func TestVersionedMistakes(t *testing.T) {
	top := topology.New()
	s := top.From(in)
	table := s.ToVersionedTable("t", time.Minute)
	table.Filter(func(_ string) bool { return true }).Suppress("held", topology.UntilTimeLimit(time.Second))
	s.ToVersionedTable("none", 0)
	s.ToVersionedTable("fraction", 1500*time.Microsecond)
	s.MapValues(func(string) secret { return secret{} }).ToVersionedTable("unwritable", time.Minute)
	s.Process(topology.Processor[string, string]{
		Stores:  []topology.ProcessorStore{topology.NewVersionedStore[string, string]("half", serde.String, nil, -time.Second, topology.ValueSerde(serde.String))},
		Process: func(*topology.ProcessorContext, *topology.Record[string, string]) error { return nil },
	})
	_, err := top.Build()
	if err == nil {
		t.Fatal("it builds")
	}
	for _, want := range []string{
		`operator "held": "t.filter-table" is versioned and cannot be suppressed`,
		`operator "none": the history is 0s: it must be whole milliseconds, at least one`,
		`operator "fraction": the history is 1.5ms: it must be whole`,
		`operator "unwritable": the serde json(topology_test.secret) loses data`,
		`operator "half": the history is -1s: it must be whole milliseconds, at least one`,
		`operator "half": this store takes its serde as a constructor argument`,
	} {
		if !strings.Contains(err.Error(), want) {
			t.Errorf("%q is not in %v", want, err)
		}
	}
}

// The plan has the specification of the store.
func TestVersionedStoresInThePlan(t *testing.T) {
	p := content(t, versionedTopology(time.Hour, topology.InMemory(), topology.Formerly("people")))
	want := state.Spec{Name: "people", Kind: state.Versioned, Retention: time.Hour, InMemory: true, KeyFormat: "string", ValueFormat: "string"}
	if stores := p.SubTopologies[0].Stores; len(stores) != 1 || stores[0] != want {
		t.Errorf("stores %+v", stores)
	}
}

// versionModel is a model of a versioned table.
type versionModel struct {
	history  int64
	observed int64
	keys     map[string]map[int64]string // "" is a removal
	late     int
}

func (m *versionModel) put(key, value string, at int64) {
	if at < m.observed-m.history {
		m.late++
		return
	}
	m.observed = max(m.observed, at)
	if m.keys[key] == nil {
		m.keys[key] = map[int64]string{}
	}
	m.keys[key][at] = value
}

func (m *versionModel) asOf(key string, at int64) string {
	found, latest := int64(-1), int64(-1)
	for from := range m.keys[key] {
		latest = max(latest, from)
		if from <= at {
			found = max(found, from)
		}
	}
	if found < 0 || (found < latest && at < m.observed-m.history) {
		return ""
	}
	return m.keys[key][found]
}

// The table always matches the model, for all times in its history, with random records, caches of
// any size and restarts. The last update of each key is its latest value.
func TestVersionedTableAgainstModel(t *testing.T) {
	slow.Extra(t)
	for seed := range uint64(40) {
		random := rand.New(rand.NewPCG(seed, 7))
		d := newDriver(t, versionedTopology(40*ms))
		m := &versionModel{history: 40, observed: -1, keys: map[string]map[int64]string{}}
		told := map[string]string{}
		now := int64(0)
		collect := func() {
			for _, line := range d.output {
				if rest, ok := strings.CutPrefix(line, "updates: "); ok {
					key, rest, _ := strings.Cut(rest, "=")
					told[key], _, _ = strings.Cut(rest, " @")
				}
			}
			d.output = nil
		}
		commit := func() {
			d.commit()
			collect()
			for key := range m.keys {
				if want := m.asOf(key, 1<<40); told[key] != want && !(want == "" && told[key] == "null") {
					t.Fatalf("seed %d: the last update of %s is %q, its value is %q", seed, key, told[key], want)
				}
			}
		}
		for n := range 600 {
			now += int64(random.IntN(4))
			key := fmt.Sprint("k", random.IntN(6), strings.Repeat("\x00", random.IntN(2)))
			at := max(0, now-int64(random.IntN(60)))
			switch random.IntN(3) {
			case 0: // look up, in any order and before any history
				d.output = slices.DeleteFunc(d.output, func(line string) bool { return !strings.HasPrefix(line, "updates") })
				collect()
				d.send("in", rec(key, "x", at))
				got := ""
				for _, line := range d.output {
					if rest, ok := strings.CutPrefix(line, "joined: "+key+"=x by "); ok {
						got, _, _ = strings.Cut(rest, " @")
					}
				}
				m.observed = max(m.observed, at) // both topics have one time in this driver
				if want := m.asOf(key, at); got != want {
					t.Fatalf("seed %d: %q as of %d is %q, want %q", seed, key, at, got, want)
				}
				collect()
			case 1:
				value := fmt.Sprint("v", n)
				record := rec(key, value, at)
				if random.IntN(4) == 0 {
					value = ""
					record = gone(key, at)
				}
				m.put(key, value, at)
				d.send("users", record)
			case 2:
				switch random.IntN(8) {
				case 0:
					commit()
				case 1:
					commit()
					d.cacheBytes = []int{0, 600, 1 << 20}[random.IntN(3)]
					d.restart()
				}
			}
		}
		commit()
		if late := len(d.dropped); late != m.late || late == 0 {
			t.Errorf("seed %d: %d were dropped, want %d", seed, late, m.late)
		}
	}
}

// A store whose keys are updated and removed for a long time needs no more rows than its history.
func TestVersionsAreSwept(t *testing.T) {
	const keys, history = 20, 100
	d := newDriver(t, versionedTopology(history*ms))
	store := d.tasks[0].stores["users-table"]
	most := 0
	for n := range int64(20_000) {
		key := fmt.Sprint("key", n*7%keys)
		if n%5 == 0 {
			d.send("users", gone(key, n))
		} else {
			d.send("users", rec(key, "v", n))
		}
		if n%17 == 0 {
			d.commit()
		}
		if n%1000 == 0 {
			d.restart()
		}
		most = max(most, len(store.keys))
	}
	if most > 2*(keys+history) {
		t.Errorf("%d rows for %d keys and a history of %d versions", most, keys, history)
	}
	// One commit has a key with many versions, and many removed keys.
	for n := range int64(5000) {
		d.send("users", rec("many", "v", 20_000+n/50), gone(fmt.Sprint("gone", n), 20_000+n/50))
	}
	d.commit()
	for n := range int64(2000) {
		d.send("users", rec("last", "v", 30_000+n))
		if n%10 == 0 {
			d.commit()
		}
	}
	d.commit()
	if rows := len(store.keys); rows > 2*(keys+history) {
		t.Errorf("%d rows are left", rows)
	}
	d.output = nil
	d.click("many", 1<<40, "v")
	d.click("gone7", 1<<40, "")
}
