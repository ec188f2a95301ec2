package topology_test

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream/streamtest"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

var people = topology.NewTopic("people", serde.Bytes, serde.String)

// customerOf returns the first word of an order, or null.
func customerOf(order string) []byte {
	name, _, _ := strings.Cut(order, " ")
	if name == "" {
		return nil
	}
	return []byte(name)
}

// ordersTopology joins orders, such as "customer item", with customers.
func ordersTopology() *topology.Topology {
	top := topology.New()
	orders := top.From(left).ToTable("orders")
	customers := top.From(people).ToTable("customers")
	write := func(name string, table *topology.Table[string, string]) {
		table.To(topology.NewTopic(name, serde.String, serde.String))
	}
	inner := orders.JoinForeign("inner", customers, customerOf, func(order, customer string) string { return order + " for " + customer })
	write("inner", inner)
	write("left-join", orders.LeftJoinForeign("all", customers, customerOf, func(order, customer string, found bool) string {
		return fmt.Sprint(order, " for ", customer, found)
	}))
	looked := top.From(in).LeftJoinTable(inner, func(v, of string, found bool) string { return fmt.Sprint(v, of, found) })
	looked.To(joined)
	return top
}

// commitAll commits until the answers from the other sub-topology are stored, because the driver
// does not keep records of internal topics over a restart.
func (d *driver) commitAll() {
	for range 2 {
		d.commit()
	}
}

func TestForeignKeyJoin(t *testing.T) {
	d := newDriver(t, ordersTopology())
	d.send("left", rec("1", "ann apples", 1), rec("2", "bob pears", 2), rec("3", "ann plums", 3), rec("4", " nothing", 4))
	d.commitAll()
	d.expect("left-join: 1=ann apples for false @1", "left-join: 2=bob pears for false @2", "left-join: 3=ann plums for false @3", "left-join: 4= nothing for false @4")
	d.send("people", rec("ann", "Ann", 5))
	d.commitAll()
	d.expect("inner: 1=ann apples for Ann @5", "inner: 3=ann plums for Ann @5", "left-join: 1=ann apples for Anntrue @5", "left-join: 3=ann plums for Anntrue @5")
	d.restart()
	// The order changes, and keeps its customer.
	d.send("left", rec("1", "ann cherries", 6))
	d.commit()
	d.expect("inner: 1=ann cherries for Ann @6", "left-join: 1=ann cherries for Anntrue @6")
	d.send("in", rec("1", "?", 6), rec("2", "?", 6), rec("9", "?", 6))
	d.expect("joined: 1=?ann cherries for Anntrue @6", "joined: 2=?false @6", "joined: 9=?false @6")
	// The order moves to another customer, whose row doesn't exist at first.
	d.send("left", rec("1", "bob cherries", 7))
	d.commitAll()
	d.expect("inner: 1=null @7", "left-join: 1=bob cherries for false @7")
	d.send("left", rec("2", "ann pears", 8))
	d.commitAll()
	d.expect("inner: 2=ann pears for Ann @8", "left-join: 2=ann pears for Anntrue @8")
	// One order loses its customer, and another order is deleted.
	d.send("left", rec("3", " plums", 9), gone("2", 10), gone("5", 11))
	d.commitAll()
	d.expect("inner: 3=null @9", "inner: 2=null @10", "left-join: 3= plums for false @9", "left-join: 2=null @10")
	d.send("people", rec("ann", "Anna", 12))
	d.commitAll()
	d.expect()
	d.send("people", rec("bob", "Bob", 13))
	d.commitAll()
	d.expect("inner: 1=bob cherries for Bob @13", "left-join: 1=bob cherries for Bobtrue @13")
	d.send("people", gone("bob", 14))
	d.commitAll()
	d.expect("inner: 1=null @14", "left-join: 1=bob cherries for false @14")
}

func customersOfOrders() *topology.Topology {
	top := topology.New()
	top.From(left).ToTable("orders").
		JoinForeign("inner", top.From(people).ToTable("customers"), customerOf, func(_, customer string) string { return customer }).
		To(joined)
	return top
}

func TestForeignKeyJoinDoesNotAnswerNewRowsWithoutPartner(t *testing.T) {
	d := newDriver(t, customersOfOrders())
	// expectRecords counts the records in all topics, including the one that it sends.
	expectRecords := func(want int64, topic string, r plan.Record) {
		t.Helper()
		before := d.offset
		d.send(topic, r)
		if got := d.offset - before; got != want {
			t.Errorf("%s=%s caused %d records, want %d", r.Key, r.Value, got, want)
		}
	}
	expectRecords(2, "left", rec("1", "ann apples", 1)) // only the subscription follows
	expectRecords(3, "left", rec("1", "ann pears", 2))  // an earlier result might have to be withdrawn
	expectRecords(2, "people", rec("ann", "Ann", 3))
	d.commitAll()
	d.expect("joined: 1=Ann @3")
}

func TestOnlyTablesWithLookupsStayCached(t *testing.T) {
	d := newDriver(t, customersOfOrders())
	d.send("people", rec("ann", "Ann", 1))
	d.send("left", rec("1", "ann apples", 2))
	d.commitAll()
	var cached []string
	for _, task := range d.tasks {
		task.processor.Caches(func(f plan.CacheFigures) {
			if f.Bytes > 0 {
				cached = append(cached, f.Store)
			}
		})
	}
	if !slices.Equal(cached, []string{"customers"}) {
		t.Errorf("these stores have cached rows: %q", cached)
	}
	// The tables still know which rows they have stored.
	d.send("left", gone("1", 3), gone("2", 4))
	d.commitAll()
	d.expect("joined: 1=Ann @2", "joined: 1=null @3")
}

// A table can be joined with itself. Then one task reads the topics that it writes.
func TestForeignKeySelfJoin(t *testing.T) {
	top := topology.New()
	staff := top.From(topology.NewTopic("staff", serde.Bytes, serde.String)).ToTable("everybody")
	managed := staff.JoinForeign("managed", staff, func(v string) []byte { return customerOf(v) },
		func(one, manager string) string { return one + " under " + manager })
	managed.To(topology.NewTopic("managed", serde.Bytes, serde.String))
	d := newDriver(t, top)
	d.send("staff", rec("ann", " Ann", 1), rec("bob", "ann Bob", 2))
	d.commitAll()
	d.expect("managed: bob=ann Bob under  Ann @2")
	d.send("staff", rec("ann", " Anna", 3))
	d.commitAll()
	d.expect("managed: bob=ann Bob under  Anna @3")
}

// Each row's last update must equal the join of the current rows, for any sequence of changes, cache sizes and
// restarts.
func TestForeignKeyJoinAgainstModel(t *testing.T) {
	for seed := range slow.Size[uint64](8, 40) {
		random := rand.New(rand.NewPCG(seed, 0))
		d := newDriver(t, ordersTopology())
		d.cacheBytes = 1 << (4 + random.IntN(14))
		d.restart()
		orders, customers := map[string]string{}, map[string]string{}
		for n := range 300 {
			topic := "left"
			rows := orders
			key := fmt.Sprint("o", random.IntN(6))
			text := fmt.Sprintf("c%d item-%d", random.IntN(4), n)
			switch random.IntN(8) {
			case 0, 1, 2:
				topic = "people"
				rows = customers
				key = fmt.Sprint("c", random.IntN(4))
				text = fmt.Sprint("C", n)
			case 3:
				text = fmt.Sprint(" item-", n)
			}
			r := rec(key, text, int64(n))
			rows[key] = text
			if random.IntN(4) == 0 {
				r = plan.Record{Key: []byte(key), Timestamp: int64(n)}
				delete(rows, key)
			}
			d.send(topic, r)
			switch random.IntN(12) {
			case 0:
				d.commit()
			case 1:
				d.commitAll()
				d.restart()
			}
		}
		d.commitAll()
		last := map[string]string{}
		for _, line := range d.output {
			line, _, _ = strings.Cut(line, " @")
			name, value, _ := strings.Cut(line, "=")
			last[name] = value
		}
		for name := range last {
			if last[name] == "null" {
				delete(last, name)
			}
		}
		want := map[string]string{}
		for key, order := range orders {
			name, _, _ := strings.Cut(order, " ")
			customer, found := customers[name]
			want["left-join: "+key] = fmt.Sprint(order, " for ", customer, found)
			if found {
				want["inner: "+key] = order + " for " + customer
			}
		}
		if !maps.Equal(last, want) {
			for _, key := range slices.Sorted(maps.Keys(want)) {
				if last[key] != want[key] {
					t.Errorf("seed %d: %s is %q, want %q", seed, key, last[key], want[key])
				}
			}
			t.Fatalf("seed %d: got %v, want %v", seed, last, want)
		}
	}
}

func TestMistakesOfForeignKeyJoins(t *testing.T) {
	top := topology.New()
	orders := top.From(left).ToTable("orders")
	customers := top.From(people).ToTable("customers")
	f := func(a, b string) string { return a + b }
	orders.JoinForeign("nothing", customers, nil, f)
	orders.JoinForeign("held", customers.Suppress("calm", topology.UntilTimeLimit(ms)), customerOf, f)
	orders.JoinForeign("afar", topology.New().From(people).ToTable("others"), customerOf, f)
	_, err := top.Build()
	golden(t, "mistakes-foreign-key-joins.txt", err.Error()+"\n")
}

// A row for which the function panics stays subscribed. It must not keep a customer's update from the rows after it.
func TestForeignJoinContinuesAfterAPanickingRow(t *testing.T) {
	top := topology.New()
	customers := top.From(people).ToTable("customers")
	top.From(left).ToTable("orders").JoinForeign("inner", customers, customerOf, func(order, customer string) string {
		if order == "ann poison" {
			panic("a bad order")
		}
		return order + " for " + customer
	}, topology.OnError(topology.Skip())).To(joined)

	d := streamtest.New(t, top)
	results := d.Output(joined)
	d.Input(left).Send("1", "ann poison", d.Now())
	d.Input(left).Send("2", "ann tea", d.Now())
	for _, customer := range []string{"Ann", "Ann Lee"} {
		d.Input(people).Send([]byte("ann"), customer, d.Now())
		if got := results.Read(); len(got) != 1 || got[0].Value != "ann tea for "+customer {
			t.Errorf("after the update to %s: got %v", customer, got)
		}
	}
}

// The join fails for one update, which is redriven after the later ones.
func TestRedriveJoinsTheCurrentRows(t *testing.T) {
	type update struct{ topic, key, value string }
	for want, updates := range map[string][]update{
		"ann tea for Ann Ito": {{people.Name, "ann", "poison"}, {people.Name, "ann", "Ann Ito"}},
		"ann cake for Ann":    {{"left", "1", "ann poison"}, {"left", "1", "ann cake"}},
		"bob tea for Bob":     {{"left", "1", "ann poison"}, {"left", "1", "bob tea"}},
		"ann poison for Ann":  {{"left", "1", "ann poison"}},
	} {
		isBroken := true
		top := topology.New(topology.OnError(topology.DeadLetter("dead")))
		customers := top.From(people).ToTable("customers")
		top.From(left).ToTable("orders").JoinForeign("inner", customers, customerOf, func(order, customer string) string {
			if isBroken && strings.Contains(order+customer, "poison") {
				panic("a bug")
			}
			return order + " for " + customer
		}).To(joined)

		d := newDriver(t, top)
		d.isolating = true
		d.restart()
		for n, u := range append([]update{{people.Name, "ann", "Ann"}, {people.Name, "bob", "Bob"}, {"left", "1", "ann tea"}}, updates...) {
			d.send(u.topic, rec(u.key, u.value, int64(n)))
			d.commit()
		}
		if len(d.letters) != 1 {
			t.Fatalf("%s: got %d dead letters", want, len(d.letters))
		}
		isBroken = false
		d.redriveIn(slices.IndexFunc(d.tasks, func(task *fakeTask) bool { return task.stores["customers"] != nil }))
		d.commit()
		if last := d.output[len(d.output)-1]; !strings.Contains(last, want+" @") {
			t.Errorf("the results are %q, and should end with %q", d.output, want)
		}
	}
}
