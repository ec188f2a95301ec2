package topology_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/leatlog/leat/stream/streamtest"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// Each tenant has a topic. An invoice for an unknown tenant becomes a dead letter.
func ExampleStream_ToTopics() {
	type Invoice struct{ Tenant string }
	invoices := topology.NewTopic("invoices", serde.String, serde.JSON[Invoice]())
	unrouted := topology.NewTopic("unrouted", serde.String, serde.JSON[Invoice]())
	t := topology.New()

	var tenantTopics []topology.Topic[string, Invoice]
	for _, tenant := range []string{"acme", "globex"} {
		tenantTopics = append(tenantTopics, topology.NewTopic("invoices-"+tenant, serde.String, serde.JSON[Invoice]()))
	}
	byTenant := func(r *topology.Record[string, Invoice]) string { return "invoices-" + r.Value.Tenant }
	t.From(invoices).ToTopics(tenantTopics, byTenant, topology.Named("by-tenant"), topology.OnError(topology.DeadLetter("unrouted")))

	d := streamtest.New(new(testing.T), t)
	d.Input(invoices).Send("1", Invoice{"globex"}, d.Now())
	d.Input(invoices).Send("2", Invoice{"initech"}, d.Now())
	d.Input(invoices).Send("3", Invoice{"acme"}, d.Now())
	for _, topic := range append(tenantTopics, unrouted) {
		for _, r := range d.Output(topic).Read() {
			fmt.Println(topic.Name, r.Key)
		}
	}
	// Output:
	// invoices-acme 3
	// invoices-globex 1
	// unrouted 2
}

func keyAsTopic(r *topology.Record[string, string]) string { return r.Key }

func textTopics(names ...string) (topics []topology.Topic[string, string]) {
	for _, name := range names {
		topics = append(topics, topology.NewTopic(name, serde.String, serde.String))
	}
	return topics
}

func TestUnknownTopicStopsTheTaskByDefault(t *testing.T) {
	top := topology.New()
	top.From(in).ToTopics(textTopics("a", "b"), keyAsTopic, topology.Named("by-key"))
	d := newDriver(t, top)
	d.send("in", rec("b", "1", 1), gone("a", 2))
	d.commit()
	d.expect("b: b=1 @1", "a: a="+text(nil)+" @2")
	err := d.try("in", rec("in", "2", 3))
	if err == nil || !strings.Contains(err.Error(), `"by-key"`) || !strings.Contains(err.Error(), `topic "in"`) {
		t.Errorf("got %v, want an error that names the operator and the topic", err)
	}
}

func TestDeadLettersReachATopicThatWasAdded(t *testing.T) {
	routing := func(topics ...string) *driver {
		top := topology.New()
		top.From(in).ToTopics(textTopics(topics...), keyAsTopic, topology.OnError(topology.DeadLetter("dead")))
		return newDriver(t, top)
	}
	before, after := routing("b"), routing("a", "b")
	before.send("in", rec("a", "1", 1))
	after.letters = before.letters
	after.redrive()
	after.commit()
	after.expect("a: a=1 @1")
}

func TestMistakesOfToTopics(t *testing.T) {
	for want, declare := range map[string]func(*textStream){
		"has no topics":       func(s *textStream) { s.ToTopics(nil, keyAsTopic) },
		`has topic "a" twice`: func(s *textStream) { s.ToTopics(textTopics("a", "a"), keyAsTopic) },
		"is nil":              func(s *textStream) { s.ToTopics(textTopics("a"), nil) },
	} {
		top := topology.New()
		declare(top.From(in))
		if _, err := top.Build(); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}
