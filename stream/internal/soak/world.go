//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/leatlog/leat/broker"
	"github.com/leatlog/leat/internal/app/plan"
	"github.com/leatlog/leat/internal/app/plantopic"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/testenv/procs"
	"github.com/leatlog/leat/topology/sink/sinktest"
)

const (
	customers          = 50
	customerPartitions = 4
)

// world contains the broker, the load and the processes of the app.
type world struct {
	dir      string
	random   *rand.Rand // chooses the faults
	rate     int
	without  []string
	begin    time.Time
	patience time.Duration // how long to wait without progress
	self     string        // the executable

	broker    *broker.Broker
	client    *client.Client
	processes []*process
	returned  []order // records of deleted topics "returns"
	longer    bool    // the version of the app
	target    *sinktest.Target[string, string]
	server    *httptest.Server // of the target

	// got has the results since the last reset, to the time resetTo. next and stored say how far the outputs and the target are read.
	got      results
	resetTo  int64
	next     map[client.Partition]int64
	stored   int
	redriven int64

	stopLoad context.CancelFunc
	load     sync.WaitGroup
	failed   error // error of the load, valid after it has ended

	mu      sync.Mutex // protects records that are being written while a topic is replaced
	written int
}

func (w *world) say(format string, arguments ...any) {
	fmt.Printf("%6.1fs  %s\n", time.Since(w.begin).Seconds(), fmt.Sprintf(format, arguments...))
}

// hostile contains cluster defaults that would break a stream app if they applied to its topics.
var hostile = map[string]string{
	"log.message.timestamp.type": "LogAppendTime", "log.message.timestamp.before.max.ms": "1000", "log.message.timestamp.after.max.ms": "1000",
	"log.retention.ms": "1000", "log.retention.bytes": "2048", "log.segment.bytes": "16384", "log.roll.ms": "1000",
	"log.retention.check.interval.ms": "500", "message.max.bytes": "50000",
}

// own contains settings that keep all records of the user's topics until the end.
var own = map[string]string{
	"message.timestamp.type": "CreateTime", "message.timestamp.before.max.ms": "9223372036854775807", "message.timestamp.after.max.ms": "9223372036854775807",
	"retention.ms": "-1", "retention.bytes": "-1", "segment.bytes": "10485760", "segment.ms": "604800000", "max.message.bytes": "1048588",
}

// start starts everything. The load begins after the app has read its customers.
func (w *world) start(ctx context.Context) error {
	cfg := broker.Config{DataDir: filepath.Join(w.dir, "broker"), Listen: "127.0.0.1:0"}
	cfg.Topics.AutoCreate = new(false)
	for name, value := range hostile {
		if err := cfg.Set(name, value); err != nil {
			return err
		}
	}
	var err error
	if w.broker, err = broker.Start(ctx, cfg); err != nil {
		return err
	}
	if w.client, err = client.New(client.Config{Bootstrap: []string{w.broker.Addr()}}); err != nil {
		return err
	}
	topics := []client.NewTopic{
		{Name: "customers", Partitions: customerPartitions}, {Name: "orders", Partitions: 2}, {Name: "returns", Partitions: 2},
		{Name: "visits", Partitions: 1}, {Name: "refused", Partitions: 2},
	}
	for _, name := range outputs {
		topics = append(topics, client.NewTopic{Name: name, Partitions: 2})
	}
	for i := range topics {
		topics[i].Replication, topics[i].Config = 1, own
	}
	if err := w.client.CreateTopics(ctx, topics...); err != nil {
		return err
	}
	var known []plan.Record
	for i := range customers {
		known = append(known, plan.Record{Timestamp: 1, Key: customer(i), Value: []byte(region(string(customer(i))))})
	}
	if err := w.write(ctx, "customers", known); err != nil {
		return err
	}
	if w.self, err = os.Executable(); err != nil {
		return err
	}
	w.got, w.next, w.target = results{}, map[client.Partition]int64{}, pickyTarget(picky(w.dir))
	w.server = httptest.NewServer(serveTarget(w.target))
	for i := range 2 {
		name := fmt.Sprintf("app-%d", i+1)
		p := &process{disk: filepath.Join(w.dir, name)}
		p.Process = procs.Process{Name: name, Log: p.disk + ".log", Command: func() *exec.Cmd { return w.command(p.disk) }}
		if os.Getuid() == 0 && w.has("disk") {
			if err := procs.MakeDisk(p.disk, 256<<20); err != nil {
				return err
			}
			p.mounted = true
		}
		w.processes = append(w.processes, p)
	}
	if err := errors.Join(w.becomePicky(), w.startApp()); err != nil {
		return err
	}
	if err := w.drained(ctx, "customers"); err != nil {
		return err
	}
	w.say("the app runs")
	loaded, stop := context.WithCancel(ctx)
	w.stopLoad = stop
	w.load.Go(func() { w.failed = w.produce(loaded, rand.New(rand.NewPCG(w.random.Uint64(), 0))) })
	return nil
}

func (w *world) has(fault string) bool { return !slices.Contains(w.without, fault) }

// farFuture is a timestamp in the year 2099.
const farFuture = 4_070_908_800_000

func customer(i int) []byte { return fmt.Appendf(nil, "customer-%d", i) }

// region returns the value of a customer in the table.
func region(customer string) string { return "region-of-" + customer }

// produce writes orders, some returns and some visits until ctx ends.
func (w *world) produce(ctx context.Context, random *rand.Rand) error {
	const interval = 100 * time.Millisecond
	ticker := time.NewTicker(interval)
	defer ticker.Stop()
	for ctx.Err() == nil {
		w.mu.Lock()
		batches := map[string][]plan.Record{}
		for range w.rate / int(time.Second/interval) {
			topic := "orders"
			if random.IntN(10) == 0 {
				topic = "returns"
			}
			batches[topic] = append(batches[topic], w.order(random, topic))
		}
		w.written++
		batches["visits"] = []plan.Record{{Timestamp: time.Now().UnixMilli(), Key: customer(0), Value: fmt.Appendf(nil, "v-%d", w.written)}}
		var err error
		for topic, records := range batches {
			err = errors.Join(err, w.write(context.WithoutCancel(ctx), topic, records))
		}
		w.mu.Unlock()
		if err != nil {
			return fmt.Errorf("write orders: %w", err)
		}
		select {
		case <-ctx.Done():
		case <-ticker.C:
		}
	}
	return nil
}

// order returns the next record of a topic.
func (w *world) order(random *rand.Rand, topic string) plan.Record {
	w.written++
	r := plan.Record{Timestamp: time.Now().UnixMilli(), Key: customer(random.IntN(customers)), Value: fmt.Appendf(nil, "o-%d %d", w.written, 1+random.IntN(100))}
	if w.has("hot") && random.IntN(2) == 0 {
		r.Key = customer(0)
	}
	if w.has("clocks") && random.IntN(10) == 0 {
		r.Timestamp += (random.Int64N(120) - 60) * time.Minute.Milliseconds()
		if random.IntN(20) == 0 {
			r.Timestamp = farFuture
		}
	}
	switch {
	case w.has("bad") && random.IntN(200) == 0:
		r.Value = fmt.Appendf(nil, "o-%d many", w.written)
	case w.has("damage") && topic == "orders" && random.IntN(300) == 0:
		r.Value = fmt.Appendf(nil, "%s-%d 1", damagedWord, w.written)
	}
	return r
}

// write writes records with a new producer, which knows all current partitions.
func (w *world) write(ctx context.Context, topic string, records []plan.Record) error {
	p, err := w.client.NewProducer(ctx, client.ProducerConfig{})
	if err != nil {
		return err
	}
	defer p.Close()
	to, err := p.Topic(ctx, topic)
	if err != nil {
		return err
	}
	for _, r := range records {
		if err := to.AppendByKey(r.Timestamp, r.Key, r.Value, r.Headers); err != nil {
			return err
		}
	}
	return p.Flush(ctx)
}

// drained waits until the app has committed all records of a topic.
func (w *world) drained(ctx context.Context, topic string) error {
	const patience = 2 * time.Minute
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	for {
		s, err := plantopic.ReadSnapshot(ctx, w.client, appID, plantopic.Query{Lag: []string{topic}}, time.Now)
		if err != nil {
			return err
		}
		left := int64(0)
		for _, p := range s.Topics[topic] {
			left += p.Lag()
		}
		if s.Exists(topic) && left == 0 {
			return nil
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("the app has not read %d records of %s within %v: %w", left, topic, patience, ctx.Err())
		case <-time.After(100 * time.Millisecond):
		}
	}
}

func (w *world) close() error {
	if w.stopLoad != nil {
		w.stopLoad()
		w.load.Wait()
	}
	var failed []error
	for _, p := range w.processes {
		p.Kill()
		if p.mounted {
			failed = append(failed, procs.RemoveDisk(p.disk))
		}
	}
	if w.server != nil {
		w.server.Close()
	}
	if w.client != nil {
		w.client.Close()
	}
	if w.broker != nil {
		failed = append(failed, w.broker.Close())
	}
	return errors.Join(failed...)
}

// process is a process of the app and the disk for its state.
type process struct {
	procs.Process
	disk    string
	mounted bool
}

// check returns an error if the process ended by itself, which it must not.
func (p *process) check() error {
	if !p.Died() {
		return nil
	}
	return fmt.Errorf("%s ended by itself with %v: %s", p.Name, p.State(), p.LastWords())
}
