package stream_test

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/admin"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// A partitioned stream-table join survives restarts, whether its state is on disk or restored from the changelog.
func TestJoinOutlivesItsProcess(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	users := c.topic("users", 2)
	clicks := c.topic("clicks", 2)
	seen := c.topic("seen", 2)
	out := c.topic("joined", 2)
	text := func(name string) topology.Topic[string, string] {
		return topology.NewTopic(name, serde.String, serde.String)
	}
	top := topology.New()
	table := top.From(text(users)).ToTable("users")
	table.To(text(seen))
	joined := top.From(text(clicks)).JoinTable(table, func(click, user string) string { return click + " by " + user })
	joined.To(text(out))
	p, err := top.Build()
	if err != nil {
		t.Fatal(err)
	}
	const n = 20
	record := func(key int, value string) plan.Record {
		return plan.Record{Key: fmt.Appendf(nil, "user-%d", key), Value: []byte(value), Timestamp: 1}
	}
	names := make([]plan.Record, n)
	updates := c.reader(seen)
	results := c.reader(out)
	for i := range n {
		names[i] = record(i, fmt.Sprint("name-", i))
	}
	dir := t.TempDir()
	for round, stateDir := range []string{dir, dir, t.TempDir()} {
		app := c.start(p, func(cfg *stream.Config) { cfg.StateDir = stateDir })
		app.reach(stream.Running)
		if round == 0 {
			c.produce(users, names...)
			known := map[string]bool{}
			updates.until("the table", func(r plan.Record) bool {
				known[string(r.Key)] = true
				return len(known) == n
			})
		}
		var visits []plan.Record
		for i := range n + 5 { // the last ones are nobody's
			visits = append(visits, record(i, fmt.Sprint("click-", round)))
		}
		c.produce(clicks, visits...)
		got := map[string]string{}
		results.until("the results", func(r plan.Record) bool {
			got[string(r.Key)] = string(r.Value)
			return len(got) == n
		})
		for i := range n {
			if key := fmt.Sprint("user-", i); got[key] != fmt.Sprintf("click-%d by name-%d", round, i) {
				t.Errorf("round %d: %s is %q", round, key, got[key])
			}
		}
		app.stopped()
	}
}

// A partitioned stream-stream join matches records across a restart, whether its state is on disk or restored from
// the changelog.
func TestStreamJoinOutlivesItsProcess(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	shown := c.topic("shown", 2)
	clicked := c.topic("clicked", 2)
	out := c.topic("outcomes", 2)
	text := func(name string) topology.Topic[string, string] {
		return topology.NewTopic(name, serde.String, serde.String)
	}
	top := topology.New()
	joined := top.From(text(shown)).LeftJoin("join", top.From(text(clicked)), topology.Within(time.Minute).Grace(0),
		func(page, click string, found bool) string { return fmt.Sprint(page, click, found) })
	joined.To(text(out))
	p, err := top.Build()
	if err != nil {
		t.Fatal(err)
	}
	const n = 20
	records := func(value string, keys int, at time.Duration) (list []plan.Record) {
		for i := range keys {
			list = append(list, plan.Record{Key: fmt.Appendf(nil, "user-%d", i), Value: []byte(value), Timestamp: at.Milliseconds()})
		}
		return list
	}
	results := c.reader(out)
	got := map[string]string{}
	expect := func(what string, count int) {
		t.Helper()
		results.until(what, func(r plan.Record) bool {
			if text, twice := got[string(r.Key)]; twice {
				t.Errorf("%s: %q after %q", r.Key, r.Value, text)
			}
			got[string(r.Key)] = string(r.Value)
			return len(got) == count
		})
	}
	dir := t.TempDir()
	app := c.start(p, func(cfg *stream.Config) { cfg.StateDir = dir })
	app.reach(stream.Running)
	c.produce(shown, records("page ", n, time.Hour)...)
	c.produce(clicked, records("click ", n/4, time.Hour+time.Second)...)
	expect("the first partners", n/4)
	app.stopped()
	app = c.start(p, func(cfg *stream.Config) { cfg.StateDir = dir })
	app.reach(stream.Running)
	clear(got)
	c.produce(clicked, records("click ", n/2, time.Hour+2*time.Second)...)
	expect("partners of what is on disk", n/2)
	app.stopped()
	app = c.start(p, func(cfg *stream.Config) { cfg.StateDir = t.TempDir() })
	app.reach(stream.Running)
	clear(got)
	// Both partitions must learn that the windows are over.
	c.produce(clicked, records("much later ", n, 2*time.Hour)...)
	expect("those without partners", n/2)
	for i := range n {
		want := "page false"
		if i < n/2 {
			want = ""
		}
		if key := fmt.Sprint("user-", i); got[key] != want {
			t.Errorf("%s is %q, want %q", key, got[key], want)
		}
	}
	app.stopped()
}

// A left join's index is retired while the join is an inner one, so it misses both the new records and the rescale.
func TestWaitingRecordsOutliveOtherKindsAndRescales(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	c := newCluster(t)
	orders := c.topic("orders", 1)
	payments := c.topic("payments", 1)
	out := c.topic("out", 1)
	build := func(isLeft bool) *topology.Plan {
		text := func(name string) topology.Topic[string, string] {
			return topology.NewTopic(name, serde.String, serde.String)
		}
		top := topology.New()
		placed, paid := top.From(text(orders)), top.From(text(payments))
		within := topology.Within(time.Minute).Grace(0)
		if isLeft {
			placed.LeftJoin("join", paid, within, func(a, b string, _ bool) string { return a + b }).To(text(out))
		} else {
			placed.Join("join", paid, within, func(a, b string) string { return a + b }).To(text(out))
		}
		p, err := top.Build()
		if err != nil {
			t.Fatal(err)
		}
		return p
	}
	const keys = 16
	records := func(name, value string, at time.Duration) (list []plan.Record) {
		for n := range keys {
			list = append(list, plan.Record{Key: fmt.Append(nil, name, n), Value: []byte(value), Timestamp: at.Milliseconds()})
		}
		return list
	}
	results := c.reader(out)
	unpaid := map[string]int{}
	// run processes unpaid orders, followed by pairs that show when each task has got past them.
	run := func(isLeft bool, name string, at time.Duration) {
		app := c.start(build(isLeft), nil)
		app.reach(stream.Running)
		c.produce(orders, slices.Concat(records(name, "unpaid", at), records("paid-"+name, "a", at))...)
		c.produce(payments, records("paid-"+name, "b", at)...)
		pairs := 0
		results.until("the pairs", func(r plan.Record) bool {
			if string(r.Value) == "unpaid" {
				unpaid[string(r.Key)]++
			} else {
				pairs++
			}
			return pairs == keys
		})
		app.stopped()
	}
	rescale := func(isLeft bool, partitions int32) {
		config := stream.Config{AppID: c.prefix + "app", Bootstrap: []string{c.addr}}
		if _, err := admin.Rescale(t.Context(), build(isLeft), config, admin.RescaleOptions{Partitions: partitions, AddToInputs: true}); err != nil {
			t.Fatal(err)
		}
	}
	run(true, "left", time.Hour)
	run(false, "inner", time.Hour+time.Second)
	rescale(false, 2)
	run(true, "again", time.Hour+2*time.Second)
	rescale(true, 4)
	run(true, "last", 2*time.Hour)

	want := map[string]int{}
	for _, name := range []string{"left", "inner", "again"} {
		for _, r := range records(name, "", 0) {
			want[string(r.Key)] = 1
		}
	}
	if !maps.Equal(unpaid, want) {
		t.Errorf("the unpaid orders are %v, want %v", unpaid, want)
	}
}

// Tables of different numbers of partitions are joined by a foreign key, and their groups
// counted, over a restart and with state that is restored.
func TestForeignKeyJoinOutlivesItsProcess(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	orders := c.topic("orders", 2)
	customers := c.topic("customers", 3)
	out := c.topic("named", 2)
	counts := c.topic("counts", 1)
	text := func(name string) topology.Topic[string, string] {
		return topology.NewTopic(name, serde.String, serde.String)
	}
	top := topology.New()
	table := top.From(text(orders), topology.Named("all-orders")).ToTable("orders")
	names := top.From(text(customers), topology.Named("all-customers")).ToTable("customers")
	of := func(customer string) string { return customer }
	joined := table.JoinForeign("named", names, of, func(order, name string) string { return order + " is " + name })
	joined.To(text(out))
	grouped := table.GroupRows("by-customer", func(order, customer string) (string, string) { return customer, order })
	grouped.Count("count").To(topology.NewTopic(counts, serde.String, serde.Int64))
	p, err := top.Build()
	if err != nil {
		t.Fatal(err)
	}
	const n, m = 30, 5
	results, perCustomer := c.reader(out), c.reader(counts)
	dir := t.TempDir()
	inMemory := []string{"", ""}
	for round, stateDir := range slow.Size(inMemory, []string{dir, dir, t.TempDir()}) {
		app := c.start(p, func(cfg *stream.Config) { cfg.StateDir = stateDir })
		app.reach(stream.Running)
		var changes []plan.Record
		want, wantCounts := map[string]string{}, map[string]string{}
		for i := range n { // every round each order goes to the next customer
			customer := (i + round) % m
			changes = append(changes, plan.Record{Key: fmt.Appendf(nil, "order-%d", i), Value: fmt.Appendf(nil, "customer-%d", customer), Timestamp: int64(round)})
			want[fmt.Sprint("order-", i)] = fmt.Sprintf("customer-%d is name-%d-%d", customer, customer, round)
			wantCounts[fmt.Sprint("customer-", customer)] = "\x00\x00\x00\x00\x00\x00\x00\x06"
		}
		c.produce(orders, changes...)
		changes = nil
		for i := range m {
			changes = append(changes, plan.Record{Key: fmt.Appendf(nil, "customer-%d", i), Value: fmt.Appendf(nil, "name-%d-%d", i, round), Timestamp: int64(round)})
		}
		c.produce(customers, changes...)
		got := map[string]string{}
		results.until("the results", func(r plan.Record) bool {
			got[string(r.Key)] = string(r.Value)
			return maps.Equal(got, want)
		})
		if round == 0 {
			got := map[string]string{}
			perCustomer.until("the counts", func(r plan.Record) bool {
				got[string(r.Key)] = string(r.Value)
				return maps.Equal(got, wantCounts)
			})
		}
		app.stopped()
	}
}

// A key's records within the join window may not fit in one changelog record. All of them must be joined, even after
// a restore.
func TestStreamJoinOfAHotKey(t *testing.T) {
	slow.Test(t)
	t.Parallel()
	c := newCluster(t)
	shown := c.topic("shown", 1)
	clicked := c.topic("clicked", 1)
	out := c.topic("outcomes", 1)
	text := func(name string) topology.Topic[string, string] {
		return topology.NewTopic(name, serde.String, serde.String)
	}
	top := topology.New()
	joined := top.From(text(shown)).Join("join", top.From(text(clicked)), topology.Within(10*time.Minute).Grace(0),
		func(shown, click string) string { return shown[:6] + click })
	joined.To(text(out))
	p, err := top.Build()
	if err != nil {
		t.Fatal(err)
	}
	const n = 8000 // of 206 bytes that do not compress
	random := rand.New(rand.NewPCG(1, 1))
	records := make([]plan.Record, n)
	for i := range records {
		noise := make([]byte, 200)
		for j := range noise {
			noise[j] = byte(random.Uint32())
		}
		records[i] = plan.Record{Key: []byte("hot"), Value: fmt.Appendf(nil, "%06d%s", i, noise), Timestamp: int64(1000 + i)}
	}
	c.produce(shown, records...)
	r := c.reader(out)
	for round := range 2 {
		app := c.start(p, func(cfg *stream.Config) { cfg.StateDir = t.TempDir() })
		app.reach(stream.Running)
		click := fmt.Sprint(" clicked ", round)
		c.produce(clicked, plan.Record{Key: []byte("hot"), Value: []byte(click), Timestamp: 1000 + n})
		seen := map[string]bool{}
		r.until("the results", func(rec plan.Record) bool {
			if strings.HasSuffix(string(rec.Value), click) {
				seen[string(rec.Value)] = true
			}
			return len(seen) == n
		})
		app.stopped()
	}
}
