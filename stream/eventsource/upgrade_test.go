package eventsource_test

import (
	"bufio"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/eventsource"
	"github.com/leatlog/leat/stream/streamtest"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// The first version of the baskets records Bought. The second splits that into Visited and one Picked for each item.
type (
	Bought  struct{ Items []string }
	Visited struct{ User string }
	Picked  struct{ Item string }
)

func wholeBaskets() *eventsource.Entity[string] {
	return eventsource.New[string]("accounts").
		Command(func(_ string, d *eventsource.Decision, c Bought) error { return d.Record(c) }).
		Event(func(s string, _ Bought) string { return s + "?" })
}

func splitBaskets() *eventsource.Entity[string] {
	return eventsource.New[string]("accounts").
		Command(func(_ string, d *eventsource.Decision, c Picked) error { return d.Record(c) }).
		Event(func(s string, e Visited) string { return s + e.User + ":" }).
		Event(func(s string, e Picked) string { return s + e.Item }).
		Upgrade(func(old eventsource.Recorded[Bought]) Visited { return Visited{old.Metadata["user"]} }).
		Upgrade(func(old Bought) (picked []Picked) {
			for _, item := range old.Items {
				picked = append(picked, Picked{item})
			}
			return picked
		})
}

func expectText(t *testing.T, what string, got any, want string) {
	t.Helper()
	if fmt.Sprint(got) != want {
		t.Errorf("%s: got %v, want %s", what, got, want)
	}
}

func deploy(t *testing.T, d *streamtest.Driver, top *topology.Topology) {
	t.Helper()
	if err := d.Deploy(top); err != nil {
		t.Fatal(err)
	}
}

func lastValue(d *streamtest.Driver, topic string) (last string) {
	for _, r := range d.Output(textTopic(topic)).Read() {
		last = r.Value
	}
	return last
}

func textTopic(name string) topology.Topic[string, string] {
	return topology.NewTopic(name, serde.String, serde.String)
}

func TestTopologySeesThePartsOfASplitEvent(t *testing.T) {
	build := func(baskets *eventsource.Entity[string], version int) *topology.Topology {
		top := topologyOf(baskets)
		events := top.From(baskets.Events())
		baskets.States("states", events).To(textTopic("states"))
		events.ToTable("latest")
		events.GroupBy("all", func(eventsource.Event) string { return "all" }).
			Aggregate("log", func(log string, e eventsource.Event) string { return fmt.Sprint(log, e.Version, e.Data) }, topology.Version(version)).
			To(textTopic("log"))
		return top
	}
	before, after := wholeBaskets(), splitBaskets()
	d := streamtest.New(t, build(before, 1))
	for _, user := range []string{"ann", "ben"} {
		command := eventsource.Command{ID: user, Metadata: eventsource.Metadata{"user": user}, Data: Bought{[]string{"a", "b"}}}
		d.Input(before.Commands()).Send("k", command, d.Now())
	}
	deploy(t, d, build(after, 2))
	latest, _ := d.Store("latest", serde.String, after.Events().Value).Get("k")
	expectText(t, "the stored event", latest.Data, "{b}")

	d.Input(after.Commands()).Send("k", eventsource.Command{ID: "c", Data: Picked{"c"}}, d.Now())
	expectText(t, "the state", lastValue(d, "states"), "ann:abben:abc")
	expectText(t, "the log", lastValue(d, "log"), "1 {ann}1 {a}1 {b}2 {ben}2 {a}2 {b}3 {c}")
}

func TestClientSeesThePartsOfASplitEvent(t *testing.T) {
	c := newCluster(t)
	writer, _ := c.start(wholeBaskets())
	for _, user := range []string{"ann", "ben"} {
		_, err := writer.Send(c.ctx, "k", Bought{[]string{"a", "b"}}, eventsource.Meta("user", user))
		c.must(err)
	}
	reader := c.client(splitBaskets(), nil)
	state, version, err := reader.StateAt(c.ctx, "k", 1)
	expectText(t, "the first state", []any{state, version, err}, "[ann:ab 1 <nil>]")

	var picked []any
	for r, err := range stream.Read(c.ctx, c.config, splitBaskets().EventsOf(Picked{})) {
		c.must(err)
		picked = append(picked, r.Value.Data)
		if len(picked) == 4 {
			break
		}
	}
	expectText(t, "the selected parts", picked, "[{a} {b} {a} {b}]")

	mux := http.NewServeMux()
	mux.Handle("/{key}", reader.EventsHandler())
	server := httptest.NewServer(mux)
	defer server.Close()
	response, err := server.Client().Get(server.URL + "/k?after=0.2")
	c.must(err)
	defer response.Body.Close()
	var ids []string
	for lines := bufio.NewScanner(response.Body); len(ids) < 4 && lines.Scan(); {
		if id, found := strings.CutPrefix(lines.Text(), "id: "); found {
			ids = append(ids, id)
		}
	}
	expectText(t, "the ids of the resumed stream", ids, "[1 1.1 1.2 2]")
}

func TestParkedReactionGetsThePartsWithTheirOriginalTime(t *testing.T) {
	newSaga := func() *eventsource.Entity[int] {
		return eventsource.New[int]("stock").Event(func(n int, _ Noted) int { return n + 1 })
	}
	before, after := wholeBaskets(), splitBaskets()
	broken := newSaga().React(before, func(string, Bought) string { return "a" }, func(int, *eventsource.Decision, Bought) error { return errAmount })
	d := streamtest.New(t, topologyOf(before, broken))
	began := d.Now()
	d.Input(before.Commands()).Send("k", eventsource.Command{ID: "1", Data: Bought{[]string{"a", "b", "a"}}}, began)
	d.Advance(time.Second)

	type picked = eventsource.Recorded[Picked]
	fixed := newSaga().React(after, func(_ string, e picked) string { return e.Data.Item }, func(n int, d *eventsource.Decision, e picked) error {
		return d.Record(Noted{fmt.Sprint(d.Key, n, " from ", e.Key, e.Version, e.Time.Sub(began))})
	})
	deploy(t, d, topologyOf(after, fixed))
	d.Advance(time.Minute)
	notes := map[string][]any{}
	for _, r := range d.Output(fixed.Events()).Read() {
		notes[r.Key] = append(notes[r.Key], r.Value.Data)
	}
	expectText(t, "the reactions", notes, "map[a:[{a0 from k1 0s} {a1 from k1 0s}] b:[{b0 from k1 0s}]]")

	eventsource.Given(t, fixed).For("a").
		When(picked{Key: "k", Version: 7, Time: began.Add(time.Hour)}).Then(Noted{"a0 from k7 1h0m0s"}).
		At(began).When(Picked{}).Then(Noted{"a1 from a0 0s"})
}

func TestFoldSeesTheTimeAndMetadataOfADecision(t *testing.T) {
	entity := eventsource.New[string]("accounts").
		Command(func(_ string, d *eventsource.Decision, c Paid) error { return d.Record(c) }).
		Event(func(_ string, e eventsource.Recorded[Paid]) string {
			return fmt.Sprint(e.Metadata["user"], e.Time.Year(), e.Version)
		})
	expectText(t, "the state", eventsource.Given(t, entity, Paid{}).Meta("user", "ann").When(Paid{}).State(), "ann2000 2")
}

func TestMistakesInUpgradesAndSelections(t *testing.T) {
	for want, topic := range map[string]topology.Topic[string, eventsource.Event]{
		"one Upgrade for each new type": plainWallets().Upgrade(func(Bought) []any { return nil }).Events(),
		"two upgrades":                  splitBaskets().Upgrade(func(Bought) Visited { return Visited{} }).Events(),
		"does not lead to an event":     splitBaskets().Upgrade(func(b Bought) Bought { return b }).Events(),
		"does not record":               splitBaskets().EventsOf(Bought{}),
	} {
		top := topology.New()
		top.From(topic).GroupByKey().Count("count")
		if _, err := top.Build(); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("the error lacks %q: %v", want, err)
		}
	}
}

func TestWithdrawnVersionLeavesNoStates(t *testing.T) {
	slow.Extra(t)
	folds := 0
	build := func(version, factor int) *topology.Topology {
		entity := wallets(func(e Paid) int { folds++; return factor * e.Amount }, eventsource.Version(version)).
			Command(func(n int, _ *eventsource.Decision, _ Do) error { return fmt.Errorf("the sum is %d now", n) })
		top := topologyOf(entity)
		entity.States("states", top.From(entity.Events())).MapValues(strconv.Itoa).To(textTopic("states"))
		return top
	}
	d := streamtest.New(t, build(1, 1))
	send := func(id, command string) {
		if err := d.Input(plainWallets().Commands()).SendRaw([]byte("k"), fmt.Appendf(nil, `{"id":%q,%s}`, id, command), d.Now()); err != nil {
			t.Fatal(err)
		}
	}
	expectSum := func(id string, want int) {
		t.Helper()
		send(id, `"type":"Do"`)
		if reply := lastValue(d, "accounts-replies"); !strings.Contains(reply, fmt.Sprintf("is %d now", want)) {
			t.Errorf("%s: got %s, want %d", id, reply, want)
		}
		expectText(t, "the table", lastValue(d, "states"), strconv.Itoa(want))
	}
	send("pay", `"type":"Paid","data":{"Amount":1}`)
	deploy(t, d, build(2, 13))
	expectSum("buggy", 13)
	deploy(t, d, build(1, 1)) // it gets no command
	deploy(t, d, build(2, 100))
	expectSum("corrected", 100)

	folds = 0
	d.Restart()
	expectSum("restarted", 100)
	expectText(t, "folds after a restart", folds, "2") // only the audits before and after the decision
}
