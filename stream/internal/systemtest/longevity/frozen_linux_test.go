package longevity

import (
	"context"
	"fmt"
	"hash/crc32"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/rs/zerolog"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/testenv/procs"
	"github.com/leatlog/leat/internal/testenv/thirdparty"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/internal/engine/progress"
	"github.com/leatlog/leat/stream/internal/health/status"
	"github.com/leatlog/leat/stream/report"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// TestFrozenBrokers suspends each of three brokers in turn, while a librdkafka producer with default settings writes a shop's
// input. The results must be those of the records in the log. Other producers measure how long they need to fail over.
func TestFrozenBrokers(t *testing.T) {
	f := newFrozenShop(t)
	gossip := freeAddresses(t)
	for i, address := range f.addresses {
		dir := t.TempDir()
		f.brokers = append(f.brokers, f.start("broker", f.leat, "broker", "--data-dir", dir, "--node-id", strconv.Itoa(i+1), "--listen", address,
			"--admin", brokertest.FreeAddress(t), "--gossip", gossip[i], "--join", strings.Join(gossip, ","), "--bootstrap-expect", "3"))
	}
	f.run()
}

func TestFrozenBrokersOnKafka(t *testing.T) {
	f := newFrozenShop(t)
	controllers := freeAddresses(t)
	voters := fmt.Sprintf("controller.quorum.voters=1@%s,2@%s,3@%s", controllers[0], controllers[1], controllers[2])
	for i, address := range f.addresses {
		f.brokers = append(f.brokers, f.startCommand("broker", thirdparty.PrepareKafka(t, address, controllers[i], fmt.Sprint("node.id=", i+1), voters,
			"default.replication.factor=3", "min.insync.replicas=2", "offsets.topic.replication.factor=3",
			"transaction.state.log.replication.factor=3", "transaction.state.log.min.isr=2")))
	}
	f.run()
}

// These are the settings that docs/concepts/time.md recommends.
var (
	tunedLibrdkafka = []string{"socket.timeout.ms=5000", "request.timeout.ms=5000", "socket.connection.setup.timeout.ms=3000", "topic.metadata.refresh.interval.ms=3000"}
	tunedJava       = []string{"request.timeout.ms=5000", "socket.connection.setup.timeout.ms=3000", "socket.connection.setup.timeout.max.ms=3000", "metadata.max.age.ms=3000",
		"reconnect.backoff.ms=2000", "reconnect.backoff.max.ms=2000"}
	tunedFranz = []kgo.Opt{
		kgo.ProduceRequestTimeout(3 * time.Second), kgo.RequestTimeoutOverhead(time.Second), kgo.DialTimeout(time.Second),
		kgo.MetadataMinAge(time.Second), kgo.MetadataMaxAge(3 * time.Second),
	}
)

const (
	// tunedFailover is the FailoverTimeout for tuned producers.
	tunedFailover = 15 * time.Second
	shopWindow    = 5 * time.Second
)

type frozenShop struct {
	*testing.T
	leat      string
	addresses []string
	brokers   []*procs.Process
	client    *client.Client
	// warmAt is when all producers had started. Earlier delays are ignored.
	warmAt int64
}

func freeAddresses(t *testing.T) []string {
	return []string{brokertest.FreeAddress(t), brokertest.FreeAddress(t), brokertest.FreeAddress(t)}
}

func newFrozenShop(t *testing.T) *frozenShop {
	thirdparty.Test(t)
	f := &frozenShop{T: t, leat: filepath.Join(t.TempDir(), "leat"), addresses: freeAddresses(t)}
	if output, err := exec.Command("go", "build", "-o", f.leat, "github.com/leatlog/leat").CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, output)
	}
	var err error
	f.client, err = client.New(client.Config{Bootstrap: f.addresses})
	must(t, err)
	t.Cleanup(f.client.Close)
	return f
}

func (f *frozenShop) start(name string, line ...string) *procs.Process {
	return f.startCommand(name, func() *exec.Cmd { return exec.Command(line[0], line[1:]...) })
}

// startWithInput starts a program, and returns its standard input.
func (f *frozenShop) startWithInput(name string, line ...string) (*procs.Process, *os.File) {
	stdin, input, err := os.Pipe()
	must(f.T, err)
	f.Cleanup(func() { stdin.Close(); input.Close() })
	return f.startCommand(name, func() *exec.Cmd {
		cmd := exec.Command(line[0], line[1:]...)
		cmd.Stdin = stdin
		return cmd
	}), input
}

func (f *frozenShop) startCommand(name string, command func() *exec.Cmd) *procs.Process {
	p := &procs.Process{Name: name, Log: filepath.Join(f.TempDir(), "log"), Command: command}
	must(f.T, p.Start())
	f.Cleanup(func() {
		if f.Failed() {
			f.Logf("the last words of %s: %s", name, p.LastWords())
		}
		p.Kill()
	})
	return p
}

// await is more patient than package await, because a failover takes more than a minute.
func (f *frozenShop) await(what string, done func() bool) {
	f.Helper()
	began := time.Now()
	for ticks := time.Tick(500 * time.Millisecond); !done(); <-ticks {
		if time.Since(began) > 4*time.Minute {
			f.Fatalf("still waiting until %s", what)
		}
	}
	f.Logf("%s after %v", what, time.Since(began).Round(time.Second))
}

// shopTopology writes the results of a lookup, a join, a timer, and a window downstream of a repartition to one topic.
func shopTopology() *topology.Topology {
	t := topology.New()
	hash := topology.PartitionedBy(topology.LibrdkafkaHash)
	results := textTopic("results")
	cities := t.From(textTopic("customers"), hash).ToTable("cities")
	orders := t.From(textTopic("orders"), hash)
	payments := t.From(textTopic("payments"), hash)
	orders.JoinTable(cities, func(_, _ string) string { return "lookup" }).To(results)
	orders.Join("paid", payments, topology.Within(shopWindow).Grace(shopWindow), func(_, _ string) string { return "join" }).To(results)

	unpaid := topology.NewOutput("unpaid", serde.String, serde.String)
	deadlines := topology.NewTimers("deadlines", serde.String, serde.String, func(c *topology.ProcessorContext, r *topology.Record[string, string]) error {
		return unpaid.Forward(c, r.Key, "timer")
	})
	orders.ProcessPair(payments, topology.PairProcessor[string, string, string]{
		Stores: []topology.ProcessorStore{deadlines}, Outputs: []topology.ProcessorOutput{unpaid},
		First: func(c *topology.ProcessorContext, r *topology.Record[string, string]) error {
			return deadlines.Set(c, r.Key, r.Time.Add(shopWindow), "")
		},
		Second: func(c *topology.ProcessorContext, r *topology.Record[string, string]) error {
			return deadlines.Cancel(c, r.Key)
		},
	}).Output(unpaid).To(results)

	orders.GroupBy("all", func(order string) string { return order }).Window(topology.Tumbling(shopWindow).Grace(shopWindow)).
		Count("counts", topology.OnWindowClose()).Stream().
		Map(func(k topology.WindowedKey[string], n int64) (string, string) {
			return fmt.Sprint(k.Window.Start), fmt.Sprint("window ", n)
		}).To(results)
	return t
}

// startApp runs one of the app's processes until stop is called.
func (f *frozenShop) startApp() (app *stream.App, stop func()) {
	plan, err := shopTopology().Build()
	must(f.T, err)
	log := zerolog.New(zerolog.NewTestWriter(f)).Level(zerolog.WarnLevel).With().Timestamp().Logger()
	app, err = stream.New(plan, stream.Config{AppID: "shop", Bootstrap: f.addresses, Workers: 1, Logger: log})
	must(f.T, err)
	ctx, cancel := context.WithCancel(f.Context())
	ended := make(chan error, 1)
	go func() { ended <- app.Run(ctx) }()
	stop = sync.OnceFunc(func() {
		cancel()
		if err := <-ended; err != nil {
			f.Logf("the app has stopped: %v", err)
		}
	})
	f.Cleanup(stop)
	return app, stop
}

func awaitsProducers(app *stream.App) bool {
	return slices.ContainsFunc(app.Health().Problems, func(p report.Problem) bool { return p.Kind == status.AwaitedProducers })
}

func (f *frozenShop) isInSync() bool {
	topics, err := f.client.Topics(f.Context())
	for _, topic := range topics {
		if slices.ContainsFunc(topic.Partitions, func(p client.PartitionState) bool { return len(p.ISR) < len(p.Replicas) }) {
			return false
		}
	}
	return err == nil
}

func (f *frozenShop) run() {
	f.await("three brokers are up", func() bool {
		brokers, err := f.client.Brokers(f.Context())
		return err == nil && len(slices.DeleteFunc(brokers, func(b client.BrokerInfo) bool { return b.Fenced })) == 3
	})
	for _, name := range []string{"customers", "orders", "payments", "results"} {
		must(f.T, f.client.CreateTopics(f.Context(), client.NewTopic{Name: name, Partitions: 3, Replication: 3}))
	}
	appendTime := map[string]string{"message.timestamp.type": "LogAppendTime"}
	must(f.T, f.client.CreateTopics(f.Context(), client.NewTopic{Name: "delays", Partitions: 3, Replication: 3, Config: appendTime}))
	f.client.Outlast()
	first, stopFirst := f.startApp()
	second, stopSecond := f.startApp()
	f.await("the app runs", func() bool { return len(first.Health().Tasks) > 0 && len(second.Health().Tasks) > 0 })
	shop, input := f.startWithInput("shop", thirdparty.Python(f), "testdata/frozen_producer.py", strings.Join(f.addresses, ","))
	producers := 1 + f.startOtherProducers()
	f.await("all producers write", func() bool { return len(f.delays()) == producers && len(f.read("results")) > 0 })
	f.warmAt = time.Now().UnixMilli()

	for i, broker := range f.brokers {
		broker.Signal(syscall.SIGSTOP)
		f.await("health shows the wait", func() bool { return awaitsProducers(first) && awaitsProducers(second) })
		if i == 1 { // the new processes haven't seen the leader go silent
			stopFirst()
			stopSecond()
			first, _ = f.startApp()
			second, _ = f.startApp()
			f.await("the new processes wait too", func() bool { return awaitsProducers(first) && awaitsProducers(second) })
		}
		f.await("the wait has ended", func() bool { return !awaitsProducers(first) && !awaitsProducers(second) })
		broker.Signal(syscall.SIGCONT)
		f.await("the broker is in sync", f.isInSync)
		f.Logf("the longest delays so far: %v", f.delays())
	}
	must(f.T, input.Close())
	<-shop.Ended()
	if !shop.State().Success() {
		f.Fatal("the shop's producer has failed")
	}
	f.checkDelays()
	f.checkResults()
}

// startOtherProducers starts producers that write their names and the time to the topic "delays". It returns their number.
func (f *frozenShop) startOtherProducers() int {
	bootstrap := strings.Join(f.addresses, ",")
	f.startWithInput("librdkafka", slices.Concat([]string{thirdparty.Python(f), "testdata/frozen_producer.py", bootstrap}, tunedLibrdkafka)...)
	java := thirdparty.Java(thirdparty.KafkaJars(f), "testdata/FrozenProducer.java", bootstrap)
	f.start("java", java...)
	f.start("java", slices.Concat(java, tunedJava)...)

	franz := func(options ...kgo.Opt) func(key, value string) {
		k, err := kgo.NewClient(append(options, kgo.SeedBrokers(f.addresses...), kgo.DefaultProduceTopic("delays"))...)
		must(f.T, err)
		f.Cleanup(k.Close)
		return func(key, value string) { k.Produce(f.Context(), kgo.KeyStringRecord(key, value), nil) }
	}
	writer, err := stream.NewWriter(stream.Config{Bootstrap: f.addresses}, textTopic("delays"))
	must(f.T, err)
	f.Cleanup(writer.Close)
	_, lines := f.startWithInput("leat produce", f.leat, "produce", "delays", "--bootstrap", bootstrap)
	senders := map[string]func(key, value string){
		"franz-go": franz(), "tuned-franz-go": franz(tunedFranz...),
		"leat-writer":  func(key, value string) { go writer.Write(f.Context(), key, value) },
		"leat-produce": func(_, value string) { fmt.Fprintln(lines, value) },
	}
	go func() {
		for step, ticks := 0, time.Tick(400*time.Millisecond); f.Context().Err() == nil; <-ticks {
			step++
			for name, send := range senders {
				send(strconv.Itoa(step), fmt.Sprint(name, " ", time.Now().UnixMilli()))
			}
		}
	}()
	return 3 + len(senders)
}

func (f *frozenShop) read(topic string) (records []*topology.Record[string, string]) {
	for r, err := range stream.Read(f.Context(), stream.Config{Bootstrap: f.addresses}, textTopic(topic), stream.UntilEnd()) {
		must(f.T, err)
		records = append(records, new(*r))
	}
	return records
}

// delays returns each producer's longest time between sending a record and its arrival in the log.
func (f *frozenShop) delays() map[string]time.Duration {
	longest := map[string]time.Duration{}
	for _, r := range f.read("delays") {
		var name string
		var sent int64
		_, err := fmt.Sscan(r.Value, &name, &sent)
		must(f.T, err)
		if sent >= f.warmAt {
			longest[name] = max(longest[name], r.Time.Sub(time.UnixMilli(sent)))
		}
	}
	return longest
}

func (f *frozenShop) checkDelays() {
	delays := f.delays()
	// A busy Kafka may need half a minute to replace a leader. Even the fastest producer has to wait for that.
	election := slices.Min(slices.Collect(maps.Values(delays)))
	for name, delay := range delays {
		limit := election + progress.DefaultLimits.Failover
		if strings.HasPrefix(name, "tuned-") || strings.HasPrefix(name, "leat-") {
			limit = election + tunedFailover
		}
		if delay > limit {
			f.Errorf("%s has held a record for %v, which exceeds %v", name, delay, limit)
		}
		if name == "librdkafka" && delay < progress.DefaultLimits.Idle {
			f.Errorf("librdkafka has failed over within %v, so the results prove nothing", delay)
		}
	}
}

// shopModel counts the results of one thread that takes the records by partition time. The producer isn't idempotent, so
// its retries can duplicate records, or put them so far behind newer ones that they are late.
func shopModel(customers, orders, payments []*topology.Record[string, string]) map[string]int {
	type event struct {
		*topology.Record[string, string]
		turn time.Time
	}
	var events []event
	for _, records := range [][]*topology.Record[string, string]{customers, orders, payments} {
		reached := map[uint32]time.Time{}
		for _, r := range records {
			partition := crc32.ChecksumIEEE([]byte(r.Key)) % 3 // as librdkafka chooses it
			if r.Time.After(reached[partition]) {
				reached[partition] = r.Time
			}
			events = append(events, event{r, reached[partition]})
		}
	}
	slices.SortStableFunc(events, func(a, b event) int { return a.turn.Compare(b.turn) })

	results := map[string]int{}
	type keyed struct{ key, value string }
	seen := map[keyed]int{} // omits the orders and payments that are late for the join
	windows := map[int64]int{}
	deadlines := map[string]time.Time{}
	for _, e := range events {
		if deadline, isSet := deadlines[e.Key]; isSet && deadline.Before(e.turn) {
			results[e.Key+" timer"]++
			delete(deadlines, e.Key)
		}
		if e.Value == "city" || !e.Time.Add(shopWindow).Before(e.turn) {
			seen[keyed{e.Key, e.Value}]++
		}
		switch e.Value {
		case "payment":
			delete(deadlines, e.Key)
		case "order":
			deadlines[e.Key] = e.Time.Add(shopWindow)
			results[e.Key+" lookup"] += min(1, seen[keyed{e.Key, "city"}])
			if start := e.Time.Truncate(shopWindow); start.Add(2 * shopWindow).After(e.turn) {
				windows[start.UnixMilli()]++
			}
		}
	}
	for key := range deadlines {
		results[key+" timer"]++
	}
	for _, r := range orders {
		results[r.Key+" join"] = seen[keyed{r.Key, "order"}] * seen[keyed{r.Key, "payment"}]
	}
	for start, count := range windows {
		results[fmt.Sprint(start, " window ", count)] = 1
	}
	return results
}

// checkResults compares the results with the model's for the records in the log.
func (f *frozenShop) checkResults() {
	want := shopModel(f.read("customers"), f.read("orders"), f.read("payments"))
	for _, topic := range []string{"customers", "orders", "payments"} { // these records close all windows, and fire all timers
		f.endTopic(topic)
	}
	var wrong []string
	defer func() {
		f.Logf("%d of %d results are wrong: %q", len(wrong), len(want), wrong[:min(len(wrong), 30)])
	}()
	f.await("the results are right", func() bool {
		missing := maps.Clone(want)
		for _, r := range f.read("results") {
			missing[r.Key+" "+r.Value]--
		}
		maps.DeleteFunc(missing, func(result string, n int) bool { return n == 0 || strings.HasPrefix(result, "end ") })
		wrong = slices.Sorted(maps.Keys(missing))
		return len(wrong) == 0
	})
}

func (f *frozenShop) endTopic(topic string) {
	writer, err := stream.NewWriter(stream.Config{Bootstrap: f.addresses}, textTopic(topic))
	must(f.T, err)
	defer writer.Close()
	must(f.T, writer.WriteToAll(f.Context(), &topology.Record[string, string]{Key: "end", Value: "end", Time: time.Now().Add(time.Minute)}))
}
