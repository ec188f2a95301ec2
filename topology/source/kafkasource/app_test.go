package kafkasource

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sr"
	"github.com/twmb/franz-go/pkg/sr/srfake"

	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
	"github.com/leatlog/leat/topology/serde/schema"
	"github.com/leatlog/leat/topology/source/sourcetest"
)

// runToEnd runs an app until it has processed its input.
func runToEnd(t *testing.T, top *topology.Topology, config stream.Config) {
	t.Helper()
	app, stop := startApp(t, top, config)
	ctx, cancel := context.WithTimeout(t.Context(), await.Timeout)
	defer cancel()
	must(t, app.EndInput(ctx))
	stop()
}

func startApp(t *testing.T, top *topology.Topology, config stream.Config) (app *stream.App, stop func()) {
	t.Helper()
	built, err := top.Build()
	must(t, err)
	app, err = stream.New(built, config)
	must(t, err)
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- app.Run(ctx) }()
	stop = sync.OnceFunc(func() { cancel(); must(t, <-ended) })
	t.Cleanup(stop)
	await.True(t, "the app runs", func() bool { return app.State() == stream.Running || len(ended) > 0 })
	if len(ended) > 0 {
		stop()
	}
	return app, stop
}

func configFor(id string, c cluster) stream.Config {
	return stream.Config{AppID: id, Bootstrap: []string{c.address}}
}

// latest collects the last value of each key.
type latest struct {
	mu     sync.Mutex
	values map[string]string
}

func collect[K, V any](s *topology.Stream[K, V]) *latest {
	l := &latest{values: map[string]string{}}
	s.PeekRecord(func(r *topology.Record[K, V]) error {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.values[fmt.Sprint(r.Key)] = fmt.Sprint(r.Value) + string(r.Header("tag"))
		return nil
	})
	return l
}

func (l *latest) get() map[string]string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return maps.Clone(l.values)
}

// The source skips the first record, so offsets in its own topic differ from the original ones. Its first run doesn't ask for origins.
func TestOriginNamesTheOriginalRecord(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	company, own := startCluster(t), startCluster(t)
	u := company.create(t, 2)
	write := func(minute int, partition int32, key string) {
		r := at(minute, partition, key, "value")
		r.Headers = []kgo.RecordHeader{{Key: "leat.origin", Value: []byte("a forged origin")}, {Key: "tag", Value: []byte("!")}}
		u.write(r)
	}
	read := func(options ...topology.SourceOption) map[string]string {
		top := topology.New()
		origins := collect(top.FromSource("in", u.source().Since(morning.Add(time.Minute)), options...).Repartition("by-key").
			MapValuesRecord(func(r *topology.Record[string, string]) (string, error) {
				if origin, ok := r.Origin(); ok {
					return origin.String(), nil
				}
				return "none", nil
			}))
		runToEnd(t, top, configFor("origins", own))
		return origins.get()
	}

	write(0, 1, "skipped")
	write(1, 1, "a")
	if got := read(); got["a"] != "none!" {
		t.Errorf("got %v without KeepOrigin, want no origin", got)
	}
	write(2, 1, "b")
	write(2, 0, "c")
	if got, want := read(topology.KeepOrigin()), map[string]string{"b": u.name + "/1@2!", "c": u.name + "/0@0!"}; !maps.Equal(got, want) {
		t.Errorf("got the origins %v, want %v", got, want)
	}
}

// TestBacklogGivesTheSameWindows reads partitions that each cover the same hours, have some late records, and don't follow
// Kafka's partitioner. The event times are in the values, and the timestamps say nothing about them.
func TestBacklogGivesTheSameWindows(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	company, own := startCluster(t), startCluster(t)
	u := company.create(t, 12)
	random := rand.New(rand.NewPCG(1, 2))
	var records []*kgo.Record
	for partition := range int32(12) {
		for minute := range 120 {
			happened := morning.Add(time.Duration(minute-random.IntN(4)) * time.Minute)
			records = append(records, at(200+int(partition), partition, fmt.Sprint(random.IntN(5)), happened.Format(time.RFC3339)))
		}
	}
	u.write(records...)
	eventTime := topology.EventTime(func(text string) time.Time {
		happened, _ := time.Parse(time.RFC3339, text) // the values are valid
		return happened
	})
	count := func(top *topology.Topology, in *topology.Stream[string, string], config stream.Config) (windows, late map[string]string) {
		grouped := in.GroupByKey().Window(topology.Tumbling(10 * time.Minute).Grace(time.Minute))
		counts, dropped := collect(grouped.Count("counts").Stream()), collect(grouped.Late())
		runToEnd(t, top, config)
		return counts.get(), dropped.get()
	}
	direct := topology.New()
	topic := topology.NewTopic(u.name, serde.String, serde.String)
	want, late := count(direct, direct.From(topic, eventTime, topology.PartitionedBy(topology.OtherHash)), configFor("direct", company))
	copied := topology.New()
	got, _ := count(copied, copied.FromSource("in", u.source(), eventTime), configFor("copied", own))
	if len(want) < 60 || len(late) == 0 || !maps.Equal(got, want) {
		t.Errorf("the source gives\n%v\nbut the topic gives\n%v\nand the late records %v", got, want, late)
	}
}

// TestTimeHeaderOfAnotherApp reads what a Leat app has written from two partitions into one. The second partition's records
// are an hour older, so they would be late without the time header.
func TestTimeHeaderOfAnotherApp(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	company := startCluster(t)
	in := company.create(t, 2)
	_, err := in.admin.CreateTopic(t.Context(), 1, 1, map[string]*string{"retention.ms": new("-1")}, "out")
	must(t, err)
	writer := topology.New()
	copied := writer.From(topology.NewTopic(in.name, serde.String, serde.String))
	copied.To(topology.NewTopic("out", serde.String, serde.String))
	startApp(t, writer, configFor("writer", company))
	for i, record := range []*kgo.Record{at(60, 0, "a", "new"), at(0, 1, "a", "old")} {
		in.write(record)
		sourcetest.Start(t, Topic(company.address, "out", serde.String, serde.String), nil).Await(func(s state) bool { return len(s.Records) > i })
	}

	reader := topology.New()
	out := reader.FromSource("out", Topic(company.address, "out", serde.String, serde.String))
	counts := collect(out.GroupByKey().Window(topology.Tumbling(time.Minute).Grace(0)).Count("counts").Stream())
	runToEnd(t, reader, configFor("reader", startCluster(t)))
	if got := counts.get(); len(got) != 2 {
		t.Errorf("got the windows %v, want two", got)
	}
}

func TestAppFollowsAddedPartitions(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	company, own := startCluster(t), startCluster(t)
	u := company.create(t, 2)
	build := func() (top *topology.Topology, records, counts *latest) {
		top = topology.New()
		in := top.FromSource("in", u.source())
		return top, collect(in), collect(in.GroupByKey().Count("counts").Stream())
	}
	tagged := at(0, 1, "a", "1")
	tagged.Headers = []kgo.RecordHeader{{Key: "tag", Value: []byte("!")}}
	u.write(tagged)
	top, records, counts := build()
	_, stop := startApp(t, top, configFor("app", own))
	await.True(t, "the record arrives with its header", func() bool { return records.get()["a"] == "1!" })
	u.grow(3)
	u.write(at(1, 2, "a", "2"))
	await.True(t, "the running app counts the new partition", func() bool { return strings.HasPrefix(counts.get()["a"], "2") })
	stop()

	u.grow(5)
	u.write(at(2, 4, "a", "3"))
	top, _, counts = build()
	runToEnd(t, top, configFor("app", own))
	if got := counts.get()["a"]; got != "3" {
		t.Errorf("the count is %q, want 3", got)
	}
	var got []string
	for _, r := range sourcetest.Read(t, Topic(own.address, "app-in-source", serde.String, serde.String)).Records {
		got = append(got, fmt.Sprintf("%s in %d at %v", r.Value, r.Partition, r.Time.Sub(morning)))
	}
	if want := "[1 in 1 at 0s 2 in 2 at 1m0s 3 in 4 at 2m0s]"; fmt.Sprint(got) != want {
		t.Errorf("the source's topic has %v, want %s", got, want)
	}
}

// TestJoin joins old orders with newer customers. The topics have different numbers of partitions, and the orders have a schema.
func TestJoin(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	type Order struct{ Item string }
	registry := srfake.New()
	t.Cleanup(registry.Close)
	id, _, err := registry.RegisterSchema("orders-value", sr.Schema{Schema: `{"type":"record","name":"Order","fields":[{"name":"Item","type":"string"}]}`})
	must(t, err)
	tea := string([]byte{0, 0, 0, 0, byte(id), 2 * 3}) + "tea"
	orders, customers := startCluster(t).create(t, 3), startCluster(t).create(t, 2, "cleanup.policy=compact")
	orders.write(at(0, 0, "ann", tea), at(0, 2, "bob", tea))
	customers.write(at(1, 1, "ann", "Oslo"), at(2, 0, "ann", "Rome"), at(3, 0, "bob", "Bonn"), at(4, 0, "bob", ""))

	withSchema := Topic(orders.address, orders.name, serde.String, schema.Avro[Order]())
	if err := sourcetest.Start(t, withSchema, nil).Wait(); err == nil || !strings.Contains(err.Error(), "Schema Registry is missing") {
		t.Errorf("without a registry: got %v", err)
	}
	top := topology.New()
	cities := top.TableFromSource("customers", customers.source())
	joined := collect(top.FromSource("orders", withSchema).JoinTable(cities, func(o Order, city string) string { return o.Item + " to " + city }))
	config := configFor("app", startCluster(t))
	config.SchemaRegistry = &serde.Registry{URLs: []string{registry.URL()}}
	runToEnd(t, top, config)
	if got := fmt.Sprint(joined.get()); got != "map[ann:tea to Rome]" {
		t.Errorf("got %s", got)
	}
}
