package console

import (
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/kafka/record"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/entityinfo"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream/eventsource"
	"github.com/leatlog/leat/stream/internal/health/apphealth"
	"github.com/leatlog/leat/stream/internal/health/status"
)

func TestAnEntityIsOneBox(t *testing.T) {
	p, err := shopTopology().Build()
	must(t, err)
	a := &app{facts: &apphealth.Facts{}, graph: status.NewGraph(plan.Open(p), "shop")}
	a.EntityNames = a.findEntities()
	a.graph.Operator("seats-commands").Drop(string(plan.DropError), 3)
	d := topologyData{appRow: a.row(), Operators: a.operators(), Edges: a.graph.Edges, Entities: a.entityRows()}
	picture := d.Drawing()
	var got []string
	title := map[string]string{}
	for _, b := range picture.Boxes {
		title[b.Name] = b.Title
		if b.Loses() != (b.Name == "seats") {
			t.Errorf("%s has the drops %v", b.Name, b.Dropped)
		}
	}
	for _, arrow := range picture.Arrows {
		got = append(got, fmt.Sprint(title[arrow.From], map[bool]string{false: " > ", true: " <> "}[arrow.Up], title[arrow.To]))
	}
	slices.Sort(got)
	want := "orders <> seats, orders > orders-events, orders-events > notifications, orders-events > seats-commands, seats-commands > seats"
	if strings.Join(got, ", ") != want || len(picture.Boxes) != 5 {
		t.Errorf("got %d boxes with %q", len(picture.Boxes), got)
	}
	d.Unfolded = true
	if len(d.Drawing().Boxes) != len(d.Operators) {
		t.Error("the unfolded picture lacks operators")
	}
}

func TestArrowsThatCloseACirclePointUp(t *testing.T) {
	arrows := topologyData{}.connect(nil, map[[2]string]float64{{"a", "b"}: 1, {"b", "c"}: 1, {"c", "a"}: 1}, map[string]string{"a": "a", "b": "b", "c": "c"})
	if last := arrows[2]; arrows[0].Up || arrows[1].Up || !last.OnlyUp || last.From != "a" || last.To != "c" {
		t.Errorf("got %+v", arrows)
	}
}

func TestFields(t *testing.T) {
	for text, want := range map[string]string{
		`{}`: "", `7`: "=7", `{"a":"x","b":{"c":[1,null]}}`: "a=x b.c.0=1 b.c.1=null", `{"a":"","b":[],"c":{}}`: `a="" b=[] c={}`,
		`[1,2,3,4]`: "0=1 1=2 2=3 =…", `{"a":1,"b":"long te…`: "a=1 b=long te…", `not JSON`: "=not JSON",
	} {
		var got []string
		for _, f := range fields(3, text) {
			got = append(got, f.Name+"="+f.Value)
		}
		if strings.Join(got, " ") != want {
			t.Errorf("%s: got %q, want %s", text, got, want)
		}
	}
}

// steps returns the steps of a saga as text.
func steps(d sagaData) string {
	var all []string
	for _, s := range d.Steps {
		text := s.Key + " " + messageTitle(s.Message.Kind, s.Message.Type) + ":"
		for _, e := range s.Events {
			text += " " + e.Type
		}
		if len(s.Events) == 0 {
			text += " " + orZero(s.Outcome).Result
		}
		all = append(all, text)
	}
	return strings.Join(all, ", ")
}

func (s *shopApp) awaitSteps(correlation, want string) (d sagaData) {
	s.t.Helper()
	for start := time.Now(); steps(d) != want; time.Sleep(50 * time.Millisecond) {
		d = get[sagaData](s.fixture, sagaLink("shop", correlation, 0))
		if time.Since(start) > await.Timeout {
			s.t.Fatalf("the steps of %s are\n%s, want\n%s", correlation, steps(d), want)
		}
	}
	return d
}

// Two processes share the partitions, so one has to ask the other.
func TestPagesOfEntities(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	s := newFixture(t).newShop()
	s.run("shop", shopTopology())
	s.run("shop", shopTopology())
	await.True(t, "the processes have shared the tasks", func() bool {
		d := get[tasksData](s.fixture, "/apps/shop/tasks")
		return len(d.Processes) == 2 && len(d.Processes[0].Tasks) == 3 && len(d.Processes[1].Tasks) == 3 && d.State == "running"
	})

	s.place("paid", "A-1", "good")
	d := s.awaitSteps("paid", "paid Place: Placed, A-1 Hold: Held, paid Outcome of Hold: accepted, paid Result of Charge: Ended, A-1 Sell: Sold, paid Outcome of Sell: accepted")
	if !d.Complete || len(d.Gaps)+len(d.Waiting) > 0 {
		t.Errorf("got %+v", d)
	}
	s.place("late", "A-1", "good")
	s.awaitSteps("late", "late Place: Placed, A-1 Hold: rejected, late Outcome of Hold: Ended")

	// Only the app knows that a caller's command was rejected, and the record of this one has no correlation id.
	for range 2 {
		if _, err := s.seats.Send(t.Context(), "A-1", Hold{"other"}, eventsource.ID("twice")); !errors.As(err, &SeatTaken{}) {
			t.Fatal(err)
		}
	}
	if d := s.awaitSteps(entityinfo.DefaultCorrelation("seats", "A-1", "twice"), "A-1 Hold: rejected"); d.Steps[0].Copies != 2 || d.Steps[0].Outcome.Error != "SeatTaken" {
		t.Errorf("got %+v", d.Steps)
	}
	reply, err := s.seats.Send(t.Context(), "A-2", Hold{"impatient"})
	must(t, err)
	s.awaitSteps(reply.Events[0].Metadata[eventsource.Correlation], "A-2 Hold: Held, A-2 Timeout: Released")

	await.True(t, "the page counts all commands", func() bool {
		types := get[entityData](s.fixture, "/apps/shop/entities/seats").Types
		return len(types) == 3 && types[0].Type == "Hold" && types[0].Accepted == 2 && types[0].Rejected == 2 && types[0].Other == 1
	})
	seats := get[entityData](s.fixture, "/apps/shop/entities/seats")
	if r := seats.Refusals[0]; r.Error != "SeatTaken" || r.Reason != "the seat is held for paid" || len(seats.Latest) != 4 || seats.Latest[0].Type != "Released" {
		t.Errorf("got %+v", seats)
	}
	s.until("/search?q=seat", `"/apps/shop/entities/seats"`)

	key := get[keyData](s.fixture, keyLink("shop", "orders", "paid"))
	if key.Version != 2 || key.StateVersion != 2 || !strings.Contains(key.State, `"status":"paid"`) || key.Events[0].Type != "Ended" || key.Events[1].Metadata["user"] != "user-7" {
		t.Errorf("got %+v", key)
	}
	for _, path := range []string{keyLink("shop", "orders", "paid"), sagaLink("shop", "paid", 0), "/apps/shop/entities/orders"} {
		for _, page := range []string{s.text(path), s.text("/api" + path)} {
			if strings.Contains(page, ciphertext) || !strings.Contains(page, "sealed data of user-7") {
				t.Errorf("%s does not hide the personal data: %s", path, page)
			}
		}
	}
	if page := s.text("/apps/shop"); strings.Contains(page, "/stores/") {
		t.Errorf("the topology lists the stores of entities: %s", page)
	}
	for path, want := range map[string]int{
		"/entities/none": 404, "/entities/seats/key": 400, "/entities/seats/key?key=a%09b": 400, "/entities/seats/key?key=a&before=x": 400,
		"/entities/seats/key?key=unknown": 200, "/saga": 400, "/saga?correlation=a&around=7": 400, "/entities": 200,
	} {
		if status, body := s.send("/api/apps/shop"+path, nil); status != want {
			t.Errorf("%s: got %d: %s", path, status, body)
		}
	}
	if list := s.until("/topics", "Entity seats"); strings.Contains(list, "seats-events") || !strings.Contains(list, "notifications") {
		t.Errorf("the list of topics: %s", list)
	}
	for _, path := range []string{"/api/topics", "/topics?q=seats", "/apps/shop/topics"} {
		s.until(path, "seats-pending")
	}
}

func TestDiscardingWhatWaits(t *testing.T) {
	t.Parallel()
	s := newFixture(t).newShop()
	s.run("shop", shopTopology())
	s.place("broken/1", "A-1", "breaks")
	s.place("waiting", "A-2", "hangs")
	s.until("/api"+keyLink("shop", "orders", "waiting"), "status 503")
	s.until("/api/apps/shop/entities/orders", `"parked": 1`)
	s.until("/apps/shop", `href="/apps/shop/entities/orders">Show the entity`)
	orders := get[entityData](s.fixture, "/apps/shop/entities/orders")
	if len(orders.ParkedKeys.First) != 1 || orders.ParkedKeys.First[0].Error != "no tax rate for this card" || len(orders.CallingKeys.First) != 1 {
		t.Fatalf("got %+v", orders)
	}
	d := s.awaitSteps("broken/1", "broken/1 Place: Placed, A-1 Hold: Held, broken/1 Outcome of Hold: accepted, broken/1 Result of Charge: ")
	if len(d.Waiting) != 2 || d.Waiting[0].State != "parked" || d.Waiting[1].Message.Name != "hold-broken/1" || !d.Steps[3].Parked {
		t.Errorf("got %+v", d)
	}

	if key := get[keyData](s.fixture, keyLink("shop", "orders", "broken/1")); key.StateVersion != 1 {
		t.Errorf("the parked key has no state: %+v", key)
	}

	for _, p := range []status.Pending{orders.ParkedKeys.First[0], orders.CallingKeys.First[0]} {
		path := link("apps", "shop", "entities", "orders", "discard", p.Key, p.Message.ID)
		if status, body := s.send(path, url.Values{}); status != http.StatusForbidden {
			t.Errorf("without the token: %d %s", status, body)
		}
		if status, body := s.post(path); status != http.StatusOK {
			t.Errorf("got %d: %s", status, body)
		}
		await.True(t, "it is gone", func() bool {
			status, _ := s.send(path, nil)
			return status == http.StatusNotFound
		})
	}
	s.until("/api"+keyLink("shop", "orders", "waiting"), "not paid")
	s.place("broken/1", "A-3", "good") // the key takes commands again
}

// Anyone who may write commands chooses their types, ids and causes.
func TestHostileCommandsInMetricsAndSagas(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	s := newFixture(t).newShop()
	registry := prometheus.NewRegistry()
	s.metrics = registry
	s.run("shop", shopTopology())
	const n = 30
	s.produce("seats-commands", n, func(i int) (int, record.Record) {
		return int(client.PartitionOf([]byte("<b>"), 2)), record.Record{Key: []byte("<b>"), Headers: []record.Header{{Key: "leat.call", Value: []byte("call")}},
			Value: fmt.Appendf(nil, `{"id":"%d","cause":"%d","type":"<b>%[1]d","metadata":{"correlation":"<b>"},"data":{"<b>":%[3]q}}`, i, (i+1)%n, strings.Repeat("<b>", 10_000))}
	})
	s.place("first", "A-1", "hangs")
	s.until("/api"+keyLink("shop", "seats", "A-1"), "Held")
	s.place("second", "A-1", "hangs")
	want := []string{"command Hold accepted  1", "command Hold rejected SeatTaken 1", fmt.Sprint("command unknown not-understood  ", n)}
	await.True(t, "the metric has only the names of the program", func() bool {
		families, err := registry.Gather()
		must(t, err)
		var got []string
		for _, family := range families {
			for _, m := range family.Metric {
				l := map[string]string{}
				for _, label := range m.Label {
					l[label.GetName()] = label.GetValue()
				}
				if family.GetName() == "leat_stream_entity_messages_total" && l["entity"] == "seats" {
					got = append(got, fmt.Sprintln(l["kind"], l["type"], l["result"], l["error"], m.Counter.GetValue()))
				}
			}
		}
		slices.Sort(got)
		return strings.Join(got, "") == strings.Join(want, "\n")+"\n"
	})
	for _, path := range []string{sagaLink("shop", "<b>", 0), keyLink("shop", "seats", "<b>"), "/apps/shop/entities/seats"} {
		if page := s.text(path); strings.Contains(page, "<b>") || !strings.Contains(page, "&lt;b&gt;") || len(page) > n*10_000 {
			t.Errorf("%s has %d bytes: %.5000s", path, len(page), page)
		}
	}
}

func TestACLsGuardTheKeysOfEntities(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	s := newFixture(t, brokertest.Set("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
		brokertest.Set("allow.everyone.if.no.acl.found", "true")).newShop()
	s.run("shop", shopTopology())
	s.place("Atlantis", "A-1", "breaks")
	s.until("/api/apps/shop/entities/orders", `"parked": 1`)
	s.place("other", "A-1", "good")
	s.until("/apps/shop/entities/seats", "the seat is held for Atlantis")
	discard := link("apps", "shop", "entities", "orders", "discard", "Atlantis", get[keyData](s.fixture, keyLink("shop", "orders", "Atlantis")).Parked.First[0].Message.ID)
	allowOnly := func(topic string, operations ...kadm.ACLOperation) {
		_, err := client.Admin(s.client).CreateACLs(t.Context(), kadm.NewACLs().Allow("User:*").Topics(topic).ResourcePatternType(kadm.ACLPatternLiteral).Operations(operations...))
		must(t, err)
	}
	// The app has the same user as the console and must be able to write its commands, so another one stands in for it.
	for _, topic := range []string{"sales", "carts-commands", "carts-replies"} {
		s.topic(topic, 1)
	}
	allowOnly("carts-commands", kadm.OpRead)
	s.pretend("carts", "p", fakePort(t, `{"stores": [{"name": "carts-history", "kind": "events"}], "parked": {"first": [{"key": "k", "message": {"id": "1"}}]}}`))
	s.until("/apps/carts/entities/carts/discard/k/1", "This cannot be undone")
	if status, body := s.post("/apps/carts/entities/carts/discard/k/1"); status != http.StatusForbidden || !strings.Contains(body, "not authorized") {
		t.Errorf("a visitor who may not write commands discards one: %d %s", status, body)
	}

	allowOnly("notifications", kadm.OpWrite, kadm.OpDescribeConfigs)
	s.until("/api/apps/shop", `"access": "figures"`)
	s.until("/apps/shop/entities/seats", "SeatTaken")
	for _, path := range []string{"/apps/shop", "/apps/shop/entities/seats", "/apps/shop/entities/orders", keyLink("shop", "seats", "A-1"), sagaLink("shop", "Atlantis", 0), discard} {
		if status, body := s.send("/api"+path, nil); strings.Contains(body, "Atlantis") || (status != http.StatusOK && status != http.StatusForbidden) {
			t.Errorf("%s: got %d: %s", path, status, body)
		}
	}
}

// importEvents writes the events of a key before the first start of the app. They are a second apart, and end an hour ago.
func (s *shopApp) importEvents(key string, n int, correlation func(version int) string) (timeOf func(version int) int64) {
	s.topic("seats-events", 2, "retention.ms=-1")
	start := time.Now().Add(-time.Hour - time.Duration(n)*time.Second).Truncate(time.Second)
	timeOf = func(version int) int64 { return start.UnixMilli() + 1000*int64(version) }
	s.produce("seats-events", n, func(i int) (int, record.Record) {
		return int(client.PartitionOf([]byte(key), 2)), record.Record{Timestamp: timeOf(i + 1), Key: []byte(key), Value: fmt.Appendf(nil,
			`{"version":%d,"key":%q,"type":"Held","time":%q,"command":"c%[1]d","metadata":{"correlation":%[4]q},"data":{"order":"o"}}`,
			i+1, key, time.UnixMilli(timeOf(i+1)).UTC().Format(time.RFC3339), correlation(i+1))}
	})
	return timeOf
}

func TestLongHistories(t *testing.T) {
	t.Parallel()
	slow.Test(t)
	const limit = 500
	s := fixtureWith(t, []string{brokertest.Start(t, brokertest.InMemoryDisk()).Addr()}, func(c *Console) { c.searchLimits.records = limit }).newShop()
	timeOf := s.importEvents("A-1", 3000, func(version int) string { return fmt.Sprint("saga-", version%100) })
	stop := s.run("shop", shopTopology())
	path := keyLink("shop", "seats", "A-1")
	s.until(path, "has not computed this state yet")
	first := get[keyData](s.fixture, path)
	second := get[keyData](s.fixture, fmt.Sprint(path, "&before=", first.Older))
	last := get[keyData](s.fixture, path+"&before=51")
	if first.Events[0].Version != 3000 || first.Events[49].Version != 2951 || second.Events[0].Version != 2950 || len(last.Events) != 50 || last.Older != 0 {
		t.Errorf("the pages begin with %+v, %+v and %+v", first.Events[0], second.Events[0], last.Events[0])
	}
	_, _, err := s.seats.State(t.Context(), "A-1")
	must(t, err)
	s.until("/api"+path, `"state_version": 3000`)

	// The search also works without the app. It finds every step in the time that it names, and its links lead to the others.
	stop()
	s.until(path, "no process is responding")
	found := map[int64]bool{}
	for _, next := range []func(sagaData) int64{func(d sagaData) int64 { return d.From }, func(d sagaData) int64 { return d.To }} {
		for around := timeOf(1500); around != 0; {
			d := get[sagaData](s.fixture, sagaLink("shop", "saga-7", around))
			if d.Complete || d.Records > limit || next(d) == around {
				t.Fatalf("around %d: got %+v", around, d)
			}
			for version := 7; version <= 3000; version += 100 {
				has := slices.ContainsFunc(d.Steps, func(s sagaStep) bool { return s.Events[0].Version == int64(version) })
				at := timeOf(version)
				inRange := at > d.From && (d.To == 0 || at < d.To)
				if !has && inRange {
					t.Errorf("the search from %d to %d lacks the event at %d", d.From, d.To, at)
				} else if has {
					found[at] = true
				}
			}
			around = next(d)
		}
	}
	if page := s.text(sagaLink("shop", "saga-7", 0)); len(found) != 30 || !strings.Contains(page, "Steps may be missing") {
		t.Errorf("found %d steps: %s", len(found), page)
	}

	// The stored state is not that of a program with other functions.
	s.run("shop", shopTopology(eventsource.Version(2)))
	s.until(path, "has not computed this state yet")
}

func TestBrowserFollowsASagaAndDiscardsAMessage(t *testing.T) {
	slow.Test(t)
	t.Parallel()
	needBrowser(t)
	s := newFixture(t).newShop()
	s.run("shop", shopTopology())
	const hostile = `<img src=x onerror=alert(1)>/../?&"`
	b := s.open("/apps/shop")
	b.follow(".graph .entity a", "orders")
	s.place(hostile, hostile, "breaks")
	b.follow("#parked a", hostile) // without a reload
	b.see("h1", hostile)
	b.see("#state", "sealed data of user-7")
	b.follow("#events a", "Saga")
	b.see("#waiting", "Parked")
	b.follow("#steps a", "seats "+hostile)
	b.see("#pending", "Timeout Expire")
	b.follow(".crumbs a", "Entities")
	b.follow("table a", "orders")
	b.fill("key", hostile)
	b.follow("#find-key button", "Show")
	b.follow("#parked a", "Discard")
	b.see("form", "no tax rate")
	b.follow("button", "Discard")
	b.see(".notice", "was discarded")
	b.Await(`!document.querySelector("#parked")`)
}
