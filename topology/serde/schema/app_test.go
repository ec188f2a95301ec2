package schema_test

import (
	"context"
	"errors"
	"fmt"
	"math/big"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/sr"

	"github.com/leatlog/leat/internal/kafka/record"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/report"
	"github.com/leatlog/leat/stream/streamtest"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
	"github.com/leatlog/leat/topology/serde/schema"
)

const (
	nameField   = `{"name":"name","type":"string"}`
	regionField = `{"name":"region","type":"string","default":"eu"}`
)

// outage makes the registry fail until the returned flag is cleared.
func (r *registry) outage(fail func(http.ResponseWriter, *http.Request)) *atomic.Bool {
	down := new(atomic.Bool)
	down.Store(true)
	r.fake.Intercept(func(w http.ResponseWriter, request *http.Request) bool {
		failed := down.Load()
		if failed {
			fail(w, request)
		}
		return failed
	})
	return down
}

func unavailable(w http.ResponseWriter, _ *http.Request) {
	w.WriteHeader(http.StatusServiceUnavailable)
}

func TestAnOutageMakesEveryPolicyWait(t *testing.T) {
	t.Parallel()
	slow.Test(t)
	policies := map[string]topology.ErrorPolicy{
		"fail": topology.Fail(), "skip": topology.Skip(), "letter": topology.DeadLetter("dead"),
		"retry": topology.Retry(1, 50*time.Millisecond).Then(topology.DeadLetter("dead")),
	}
	c := newCluster(t, 1, "fail", "skip", "letter", "retry", "plain", "out", "dead")
	c.config.RestartTask = func(report.TaskFailure) bool { return false }
	var changes, failures atomic.Int32
	c.config.OnState = func(from, to stream.State) {
		if from == stream.Running && to != stream.Stopping {
			changes.Add(1)
		}
	}
	c.config.OnError = func(err error) {
		if errors.Is(err, topology.ErrTemporary) {
			failures.Add(1)
		}
	}
	encode := c.add("customers", sr.TypeAvro, avroRecord("Customer", nameField))
	out := topology.NewTopic("out", serde.String, serde.String)
	top := topology.New()
	top.From(topology.NewTopic("plain", serde.String, serde.String)).To(out)
	for name, policy := range policies {
		top.From(topology.NewTopic(name, serde.String, schema.Avro[customer]()), topology.OnError(policy)).
			MapValues(func(c customer) string { return c.Name }).To(out)
		c.produce(rawRecord{Topic: name, Value: encode(`{"name":"` + name + `"}`)})
	}
	answer := make(chan struct{})
	down := c.outage(func(w http.ResponseWriter, r *http.Request) { // the worst case: it does not answer at all
		select {
		case <-answer:
		case <-r.Context().Done():
		}
		unavailable(w, r)
	})
	app := c.run(top)
	await.True(t, "all tasks have failed several times, and the health says why", func() bool {
		return failures.Load() >= 3*4 && slices.ContainsFunc(app.Health().Problems, func(p report.Problem) bool {
			return p.Kind == "failing-tasks" && strings.Contains(p.Detail, "Schema Registry")
		})
	})
	c.produce(rawRecord{Topic: "plain", Value: []byte("plain")})
	awaitRecords(c, out, func([]*topology.Record[string, string]) bool { return true }) // the other task of the worker runs

	down.Store(false)
	close(answer)
	var got []string
	for _, r := range awaitRecords(c, out, func(all []*topology.Record[string, string]) bool { return len(all) == 5 }) {
		got = append(got, r.Value)
	}
	slices.Sort(got[1:])
	if !slices.Equal(got, []string{"plain", "fail", "letter", "retry", "skip"}) {
		t.Errorf("the output is %q", got)
	}
	if letters := all(c, topology.NewTopic("dead", serde.Bytes, serde.Bytes)); len(letters) > 0 || changes.Load() > 0 {
		t.Errorf("there are %d dead letters, and the app has left the state Running %d times", len(letters), changes.Load())
	}
}

func TestTheStartChecksTheOutput(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 1, "in", "good", "bad")
	c.add("bad-value", sr.TypeAvro, avroRecord("Customer", `{"name":"name","type":"long"}`))
	good := topology.NewTopic("good", serde.String, schema.Avro[customer](schema.Register()))
	in := topology.NewTopic("in", serde.String, serde.JSON[customer]())
	top := topology.New()
	customers := top.From(in)
	customers.To(good)
	built, err := top.Build()
	must(t, err)
	_, err = stream.New(built, stream.Config{AppID: "shop", Bootstrap: c.config.Bootstrap})
	wantError(t, err, "set schema.registry.url")

	customers.To(topology.NewTopic("bad", serde.String, schema.Avro[customer]()))
	const want = `the values for topic "bad": schema_test.customer in subject "bad-value": no version fits: in version 1, field "name" has the type string in Go and long`
	wantError(t, c.newApp(top).Check(t.Context()), want)
	wantError(t, c.newApp(top).Run(t.Context()), want)
	if c.fake.SubjectExists("good-value") {
		t.Error("an app that cannot start has registered a schema")
	}

	// The start waits for the registry. After it, the output needs none.
	c.add("bad-value", sr.TypeAvro, avroRecord("Customer", nameField))
	down := c.outage(unavailable)
	app := c.run(top)
	await.True(t, "the health says why the app waits", func() bool {
		last := app.Health().LastError
		return last != nil && strings.Contains(last.Message, "Schema Registry is not available")
	})
	down.Store(false)
	await.True(t, "the start", func() bool { return app.State() == stream.Running })
	down.Store(true)
	must(t, app.Writer(in).Write(t.Context(), "k", customer{"ada"}))
	awaitRecords(c, topology.NewTopic("good", serde.Bytes, serde.Bytes), func([]*topology.Record[[]byte, []byte]) bool { return true })

	// A reader has no policy, and waits too.
	ctx, cancel := context.WithTimeout(t.Context(), await.Timeout)
	defer cancel()
	c.fake.ClearInterceptors()
	var refused atomic.Int32
	c.fake.Intercept(func(w http.ResponseWriter, r *http.Request) bool {
		first := refused.Add(1) == 1
		if first {
			unavailable(w, r)
		}
		return first
	})
	for r, err := range stream.Read(ctx, c.config, good, stream.UntilEnd()) {
		if err != nil || r.Value.Name != "ada" || refused.Load() < 2 {
			t.Errorf("read %v and %v after %d requests", r, err, refused.Load())
		}
	}
}

// inHeader moves the schema ids of a record to its headers.
func inHeader(r rawRecord) rawRecord {
	r.Headers = []record.Header{{Key: plan.HeaderKeySchemaID, Value: r.Key[:5]}, {Key: plan.HeaderValueSchemaID, Value: r.Value[:5]}}
	r.Key = r.Key[5:]
	r.Value = r.Value[5:]
	return r
}

func TestTablesOfWholeTopicsFindEveryVersionOfAKey(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 2, "homes", "visits", "out")
	old := c.add("homes-key", sr.TypeAvro, avroRecord("Customer", nameField))
	now := c.add("homes-key", sr.TypeAvro, avroRecord("Customer", nameField+","+regionField))
	city := c.add("homes-value", sr.TypeJSON, `{}`)
	c.produce(
		rawRecord{"homes", 1, 1, old(`{"name":"ada"}`), city(`{"city":"Oslo"}`), nil},
		rawRecord{"homes", 1, 2, old(`{"name":"bob"}`), city(`{"city":"Rome"}`), nil},
		rawRecord{"homes", 1, 3, old(`{"name":"cyd"}`), city(`{"city":"Bern"}`), nil},
		rawRecord{"homes", 0, 4, []byte("no schema id"), city(`{"city":"Nowhere"}`), nil},
		inHeader(rawRecord{"homes", 0, 5, now(`{"name":"ada"}`), city(`{"city":"Lima"}`), nil}),
		rawRecord{"homes", 0, 6, now(`{"name":"cyd"}`), nil, nil},
		rawRecord{Topic: "visits", Value: []byte("ada")}, rawRecord{Topic: "visits", Value: []byte("cyd")}, rawRecord{Topic: "visits", Value: []byte("bob")},
	)
	homes := topology.NewTopic("homes", schema.Avro[customer](), schema.JSON[address]())
	out := topology.NewTopic("out", serde.String, serde.String)
	top := topology.New()
	top.From(topology.NewTopic("visits", serde.String, serde.String)).
		LeftJoinGlobal(top.Global(homes), func(name string) customer { return customer{name} }, func(name string, a address, _ bool) string { return name + ":" + a.City }).
		To(out)
	app := c.run(top)
	var got []string
	for _, r := range awaitRecords(c, out, func(all []*topology.Record[string, string]) bool { return len(all) == 3 }) {
		got = append(got, r.Value)
	}
	slices.Sort(got)
	if !slices.Equal(got, []string{"ada:Lima", "bob:Rome", "cyd:"}) {
		t.Errorf("the output is %q", got)
	}
	await.True(t, "the invalid key is a problem", func() bool {
		return slices.ContainsFunc(app.Health().Problems, func(p report.Problem) bool { return p.Kind == "skipped-records" && p.Subject == "homes" })
	})

	view, err := stream.OpenTopicView(t.Context(), c.config, homes)
	must(t, err)
	defer view.Close()
	if home, found, err := view.Get(customer{"ada"}); home.City != "Lima" || !found || err != nil {
		t.Errorf("the view has %v, %v, %v", home, found, err)
	}
	wantError(t, view.Err(), `the key at offset 0 of topic "homes"`)
}

func TestAJoinMeetsEveryVersionOfAKey(t *testing.T) {
	t.Parallel()
	r := newRegistry(t)
	old := r.add("homes-key", sr.TypeAvro, avroRecord("Customer", nameField))
	now := r.add("visits-key", sr.TypeAvro, avroRecord("Visitor", regionField+","+nameField))
	homes := topology.NewTopic("homes", schema.Avro[customer](), serde.String)
	visits := topology.NewTopic("visits", schema.Avro[customer](), serde.String)
	out := topology.NewTopic("out", serde.JSON[customer](), serde.String)
	top := topology.New(topology.OnError(topology.DeadLetter("dead")))
	top.From(visits).JoinTable(top.From(homes).ToTable("homes"), func(visit, home string) string { return home }).To(out)
	for _, key := range [][]byte{old(`{"name":""}`), now(`{"name":""}`)} { // streamtest does not wait for a slow registry
		_, err := patiently(t, func() (customer, error) { return homes.Using(r.to).Key.Decode(key) })
		must(t, err)
	}
	d := streamtest.New(t, top, streamtest.Partitions(8), streamtest.SchemaRegistry(r.to))
	for i := range 20 {
		key := fmt.Sprintf(`{"name":"%d"}`, i)
		must(t, d.Input(homes).SendRaw(old(key), fmt.Append(nil, i), d.Now()))
		must(t, d.Input(visits).SendRaw(now(key), []byte("visit"), d.Now().Add(time.Second)))
	}
	must(t, d.Input(visits).SendRaw(now(`{"name":"1","region":"us"}`), []byte("of another customer"), d.Now().Add(time.Second)))
	d.Advance(time.Minute)
	joined := d.Output(out).Read()
	if len(joined) != 20 || slices.ContainsFunc(joined, func(r streamtest.Record[customer, string]) bool { return r.Key.Name != r.Value }) {
		t.Errorf("the results are %v", joined)
	}
	if letters := d.Output(topology.NewTopic("dead", serde.Bytes, serde.String)).Read(); len(letters) != 1 {
		t.Errorf("the dead letters are %v", letters)
	}
}

func countBy[K any]() *topology.Topology {
	t := topology.New()
	t.From(topology.NewTopic("in", schema.Avro[K](), serde.String)).GroupByKey().Count("counts").To(topology.NewTopic("out", schema.Avro[K](), serde.Int64))
	return t
}

func TestANewFieldInTheGoTypeOfAKeyIsRefused(t *testing.T) {
	t.Parallel()
	d := streamtest.New(t, countBy[customer]())
	in := d.Input(topology.NewTopic("in", schema.Avro[customer](), serde.String))
	in.Send(customer{"ada"}, "", d.Now())
	must(t, d.Deploy(countBy[customer]()))
	in.Send(customer{"ada"}, "", d.Now())
	if got := d.Output(topology.NewTopic("out", schema.Avro[customer](), serde.Int64)).Read(); len(got) != 2 || got[1].Value != 2 {
		t.Errorf("the counts are %v", got)
	}
	type customer struct {
		Name   string `json:"name"`
		Region string `json:"region"`
	}
	wantError(t, d.Deploy(countBy[customer]()), "region")
}

// flaky fails once with a temporary error.
type flaky struct {
	serde.Serde[string]
	failed *atomic.Bool
}

func (f flaky) Decode(src []byte) (string, error) {
	if f.failed.CompareAndSwap(false, true) {
		return "", topology.Temporary(errors.New("down"))
	}
	return f.Serde.Decode(src)
}

// The registry can return just after the task has failed to find the time of a record. The record must still wait for its turn.
func TestAShortOutageKeepsTheOrder(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 1, "early", "late", "out")
	now := time.Now().UnixMilli()
	c.produce(rawRecord{"early", 0, now - 2000, nil, []byte("1"), nil}, rawRecord{"early", 0, now - 1000, nil, []byte("2"), nil},
		rawRecord{"late", 0, now, nil, []byte("3"), nil})
	out := topology.NewTopic("out", serde.String, serde.String)
	top := topology.New()
	top.From(topology.NewTopic("early", serde.String, serde.String)).
		Merge(top.From(topology.NewTopic[string, string]("late", serde.String, flaky{serde.String, new(atomic.Bool)}))).InOrder().To(out)
	c.run(top)
	got := ""
	for _, r := range awaitRecords(c, out, func(all []*topology.Record[string, string]) bool { return len(all) == 3 }) {
		got += r.Value
	}
	if got != "123" {
		t.Errorf("the order is %s", got)
	}
}

func TestMistakesOfTheProgram(t *testing.T) {
	t.Parallel()
	type hidden struct {
		Scores map[string]big.Int `avro:"-"`
	}
	from := func(values serde.Serde[event]) func(*topology.Topology) {
		return func(t *topology.Topology) { t.From(topology.NewTopic("in", serde.String, values)) }
	}
	for want, add := range map[string]func(*topology.Topology){
		"field Cancelled is not an exported pointer": from(schema.OneOf[event](schema.Avro[placed]())),
		"not from Avro, Protobuf or JSON":            from(schema.OneOf[event](serde.JSON[placed]())),
		`two types have the name "x"`:                from(schema.OneOf[event](schema.Avro[placed](schema.Name("x")), schema.Avro[cancelled](schema.Name("x")))),
		"invalid schema.Definition":                  from(schema.Avro[event](schema.Definition("{"))),
		"works only as the key or value serde of a topic": func(t *topology.Topology) {
			t.From(topology.NewTopic("in", serde.String, serde.JSON[placed]())).ToTable("t", topology.ValueSerde(schema.Avro[placed]()))
		},
		"go through a repartition topic, whose serde json(schema_test.hidden) loses data": func(t *topology.Topology) {
			t.From(topology.NewTopic("in", schema.Avro[string](), schema.Avro[hidden]())).GroupByKey().Count("c")
		},
	} {
		top := topology.New()
		add(top)
		_, err := top.Build()
		wantError(t, err, want)
	}
}

// A reader prefers the header to the prefix, so the id of the input must not stay on a result.
func TestResultsLoseTheSchemaHeadersOfTheirInput(t *testing.T) {
	t.Parallel()
	out := topology.NewTopic("out", serde.String, schema.Avro[string](schema.Register()))
	top := topology.New()
	c := newCluster(t, 1, "in", "out")
	c.produce(inHeader(rawRecord{Topic: "in", Key: []byte("12345key"), Value: []byte("12345value")}))
	top.From(topology.NewTopic("in", serde.String, serde.String)).To(out)
	c.run(top)
	r := awaitRecords(c, topology.NewTopic("out", serde.String, serde.Bytes), func([]*topology.Record[string, []byte]) bool { return true })[0]
	if len(r.Headers) != 1 || r.Headers[0].Key != plan.HeaderKeySchemaID { // the key is passed on as it is
		t.Errorf("the headers are %q", r.Headers)
	}
	built, err := top.Build()
	must(t, err)
	text, err := patiently(t, func() ([]byte, error) { return plan.Open(built).SchemaConverter(c.to).Decode(r.Value) }) // as the console of a program
	if string(text) != `"value"` || err != nil {
		t.Errorf("the value is %s, %v", text, err)
	}
}
