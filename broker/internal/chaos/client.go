//go:build linux

package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"os/signal"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Topics and groups of a round.
const (
	plainTopic       = "plain"
	idempotentTopic  = "idempotent"
	transactionTopic = "transactional"
	registerTopic    = "register" // has one partition
	groupName        = "readers"
)

// partitions maps each topic used by the clients or the stream app to its partition count.
var partitions = map[string]int32{plainTopic: 3, idempotentTopic: 3, transactionTopic: 3, registerTopic: 1,
	inputTopic: 3, copiedTopic: 3, countsTopic: 3, windowsTopic: 3}

// workloads maps each workload name to the function that a client process runs until SIGTERM.
var workloads = map[string]func(*worker){
	"plain":         func(w *worker) { w.several(2, w.producePlain) },
	"idempotent":    func(w *worker) { w.several(2, w.produceIdempotent) },
	"transactional": func(w *worker) { w.several(2, w.transact) },
	"register":      func(w *worker) { w.several(3, w.register) },
	"group":         func(w *worker) { w.several(3, w.consume) },
	"offsets": func(w *worker) {
		w.several(1, func(name string, _ *rand.Rand) { w.watchOffsets(name, groupName, plainTopic, idempotentTopic) })
	},
	"feed": func(w *worker) { w.several(2, w.feed) },
	"progress": func(w *worker) {
		w.several(1, func(name string, _ *rand.Rand) { w.watchOffsets(name, appName, inputTopic, repartitionTopic) })
	},
	"topics": func(w *worker) { w.several(3, w.createAndDelete) },
}

// worker is a client process.
type worker struct {
	kind    string
	brokers []string
	seed    uint64
	*recorder
	running context.Context // canceled on SIGTERM
	patient context.Context // canceled later, so that in-flight operations can finish
}

// patience is how long in-flight operations may take to finish at the end of a round, once all faults are over.
const patience = 40 * time.Second

// requestTime is how long a client waits for a response before retrying on another connection. The original request
// may still reach the broker afterward.
const requestTime = 3 * time.Second

func clientOptions(brokers []string) []kgo.Opt {
	return []kgo.Opt{kgo.SeedBrokers(brokers...), kgo.AlwaysRetryEOF(), kgo.MetadataMinAge(50 * time.Millisecond), kgo.MetadataMaxAge(5 * time.Second),
		kgo.DialTimeout(2 * time.Second), kgo.RequestTimeoutOverhead(requestTime),
		kgo.RetryBackoffFn(func(n int) time.Duration { return min(time.Duration(n+1)*20*time.Millisecond, 300*time.Millisecond) })}
}

// runClient is the main function of a client process.
func runClient(args []string) error {
	flags := flag.NewFlagSet("client", flag.ContinueOnError)
	kind := flags.String("kind", "", "workload")
	brokers := flags.String("brokers", "", "addresses, separated by commas")
	out := flags.String("out", "", "file for the history")
	seed := flags.Uint64("seed", 1, "seed of the workload")
	if err := flags.Parse(args); err != nil {
		return err
	}
	work, ok := workloads[*kind]
	if !ok {
		return fmt.Errorf("client: unknown workload %q", *kind)
	}
	r, err := newRecorder(*out)
	if err != nil {
		return err
	}
	running, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	patient, cancel := context.WithCancel(context.Background())
	defer cancel()
	context.AfterFunc(running, func() { time.AfterFunc(patience, cancel) })
	work(&worker{kind: *kind, brokers: strings.Split(*brokers, ","), seed: *seed, recorder: r, running: running, patient: patient})
	return r.Close()
}

// several runs n copies of a workload, each with its own name and random source.
func (w *worker) several(n int, run func(name string, random *rand.Rand)) {
	var all sync.WaitGroup
	for i := range n {
		all.Go(func() { run(fmt.Sprintf("%s-%d", w.kind, i), rand.New(rand.NewPCG(w.seed, uint64(i)))) })
	}
	all.Wait()
}

func (w *worker) connect(opts ...kgo.Opt) *kgo.Client {
	client, err := kgo.NewClient(append(clientOptions(w.brokers), opts...)...)
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1) // invalid options
	}
	return client
}

func (w *worker) pause(d time.Duration) {
	select {
	case <-w.running.Done():
	case <-time.After(d):
	}
}

// produce writes records without keys, and records each outcome.
func (w *worker) produce(ctx context.Context, client *kgo.Client, name, topic string, values []string) error {
	var records []*kgo.Record
	for _, value := range values {
		records = append(records, &kgo.Record{Topic: topic, Value: []byte(value)})
	}
	return w.send(ctx, client, name, records)
}

// send writes records to one topic, and records each outcome.
func (w *worker) send(ctx context.Context, client *kgo.Client, name string, records []*kgo.Record) error {
	call := time.Now().UnixNano()
	var first error
	for _, result := range client.ProduceSync(ctx, records...) {
		op := operation{Client: name, Kind: produced, Topic: result.Record.Topic, Partition: result.Record.Partition, Offset: result.Record.Offset,
			Value: string(result.Record.Value), Outcome: succeeded, Call: call, Return: time.Now().UnixNano()}
		if result.Err != nil {
			first = errors.Join(first, result.Err)
			op.Outcome = unknown
			op.Error = failure(result.Err)
		}
		w.record(op)
	}
	return first
}

func numbered(name string, n *int, count int) []string {
	var values []string
	for range count {
		*n++
		values = append(values, fmt.Sprintf("%s/%d", name, *n))
	}
	return values
}

func (w *worker) producePlain(name string, random *rand.Rand) {
	client := w.connect(kgo.DisableIdempotentWrite(), kgo.RecordDeliveryTimeout(5*time.Second), kgo.ProduceRequestTimeout(2*time.Second),
		kgo.RecordPartitioner(kgo.RoundRobinPartitioner()))
	defer client.Close()
	for n := 0; w.running.Err() == nil; w.pause(5 * time.Millisecond) {
		_ = w.produce(w.patient, client, name, plainTopic, numbered(name, &n, 1+random.IntN(20))) // errors are recorded in the history
	}
}

// feed writes the stream app's input, with a limited number of keys and words. A retry can duplicate a record. That
// is harmless, because the expected counts are computed from the topic.
func (w *worker) feed(name string, random *rand.Rand) {
	client := w.connect(kgo.DisableIdempotentWrite(), kgo.RecordDeliveryTimeout(5*time.Second), kgo.ProduceRequestTimeout(2*time.Second))
	defer client.Close()
	for n := 0; w.running.Err() == nil; w.pause(20 * time.Millisecond) {
		var records []*kgo.Record
		for _, value := range numbered(name, &n, 1+random.IntN(20)) {
			records = append(records, &kgo.Record{Topic: inputTopic, Key: fmt.Appendf(nil, "key-%d", random.IntN(50)),
				Value: fmt.Appendf(nil, "%s word-%d", value, random.IntN(30))})
		}
		_ = w.send(w.patient, client, name, records) // errors are recorded in the history
	}
}

// produceIdempotent writes records with an idempotent producer, switching to a new producer ID after each error.
func (w *worker) produceIdempotent(name string, random *rand.Rand) {
	var client *kgo.Client
	for n := 0; w.running.Err() == nil; w.pause(5 * time.Millisecond) {
		if client == nil {
			client = w.connect(kgo.ProduceRequestTimeout(2*time.Second), kgo.RecordPartitioner(kgo.RoundRobinPartitioner()), kgo.StopProducerOnDataLossDetected())
		}
		if w.produce(w.patient, client, name, idempotentTopic, numbered(name, &n, 1+random.IntN(20))) != nil {
			client.Close()
			client = nil
		}
	}
	if client != nil {
		client.Close()
	}
}

// register is the workload for the linearizability check in checkAppends. It appends one record at a time with a
// short timeout, so that many requests have an unknown outcome and arrive late.
func (w *worker) register(name string, _ *rand.Rand) {
	client := w.connect(kgo.DisableIdempotentWrite(), kgo.RecordDeliveryTimeout(time.Second), kgo.RecordRetries(0), kgo.ProduceRequestTimeout(time.Second), kgo.ProducerLinger(0))
	defer client.Close()
	for n := 0; w.running.Err() == nil; w.pause(10 * time.Millisecond) {
		_ = w.produce(w.patient, client, name, registerTopic, numbered(name, &n, 1)) // errors are recorded in the history
	}
}

func (w *worker) transact(name string, random *rand.Rand) {
	var client *kgo.Client
	for n := 0; w.running.Err() == nil; w.pause(5 * time.Millisecond) {
		if client == nil {
			client = w.connect(kgo.TransactionalID(name), kgo.TransactionTimeout(10*time.Second), kgo.ProduceRequestTimeout(2*time.Second),
				kgo.RecordPartitioner(kgo.RoundRobinPartitioner()))
		}
		op := operation{Client: name, Kind: transacted, Topic: transactionTopic, Values: numbered(name, &n, 2+random.IntN(12)), Call: time.Now().UnixNano()}
		err := w.oneTransaction(client, &op, random.IntN(4) > 0)
		op.Return = time.Now().UnixNano()
		if err != nil {
			op.Error = failure(err)
			client.Close()
			client = nil
		}
		w.record(op)
	}
	if client != nil {
		client.Close()
	}
}

// oneTransaction runs a transaction and sets its outcome.
func (w *worker) oneTransaction(client *kgo.Client, op *operation, commit bool) error {
	ctx, cancel := context.WithTimeout(w.patient, 15*time.Second)
	defer cancel()
	op.Outcome = failed // until the commit is sent, any error means that nothing was committed
	if err := client.BeginTransaction(); err != nil {
		return err
	}
	var records []*kgo.Record
	for _, value := range op.Values {
		records = append(records, &kgo.Record{Topic: transactionTopic, Value: []byte(value)})
	}
	produced := client.ProduceSync(ctx, records...).FirstErr()
	if produced != nil || !commit {
		return errors.Join(produced, client.EndTransaction(ctx, kgo.TryAbort))
	}
	op.Outcome = unknown
	if err := client.EndTransaction(ctx, kgo.TryCommit); err != nil {
		return err
	}
	op.Outcome = succeeded
	return nil
}

// createAndDelete races with other clients to create and delete the same topics. It never retries a request, because
// the retry would observe the first attempt's effect.
func (w *worker) createAndDelete(name string, random *rand.Rand) {
	client := w.connect()
	defer client.Close()
	for w.running.Err() == nil {
		topic := fmt.Sprintf("made-%d", random.IntN(3))
		op := operation{Client: name, Kind: created, Topic: topic, Call: time.Now().UnixNano()}
		ctx, cancel := context.WithTimeout(w.patient, 4*time.Second)
		seeds := client.SeedBrokers()
		seed := seeds[random.IntN(len(seeds))]
		var code int16
		var err error
		if random.IntN(2) == 0 {
			request := kmsg.NewPtrCreateTopicsRequest()
			t := kmsg.NewCreateTopicsRequestTopic()
			t.Topic = topic
			t.NumPartitions = 1
			t.ReplicationFactor = 3
			request.Topics = append(request.Topics, t)
			request.TimeoutMillis = 3000
			var response *kmsg.CreateTopicsResponse
			if response, err = request.RequestWith(ctx, seed); err == nil {
				code = response.Topics[0].ErrorCode
			}
		} else {
			op.Kind = deleted
			request := kmsg.NewPtrDeleteTopicsRequest()
			t := kmsg.NewDeleteTopicsRequestTopic()
			t.Topic = &topic
			request.Topics = append(request.Topics, t)
			request.TopicNames = []string{topic}
			request.TimeoutMillis = 3000
			var response *kmsg.DeleteTopicsResponse
			if response, err = request.RequestWith(ctx, seed); err == nil {
				code = response.Topics[0].ErrorCode
			}
		}
		cancel()
		op.Return = time.Now().UnixNano()
		op.Outcome = succeeded
		switch told := kerr.ErrorForCode(code); {
		case err != nil:
			op.Outcome = unknown
			op.Error = failure(err)
		case told == nil:
		case errors.Is(told, kerr.TopicAlreadyExists) && op.Kind == created:
			op.Existed = true
		case errors.Is(told, kerr.UnknownTopicOrPartition) && op.Kind == deleted:
			op.Missing = true
		default:
			op.Outcome = unknown
			op.Error = failure(told)
		}
		w.record(op)
		w.pause(time.Duration(50+random.IntN(150)) * time.Millisecond)
	}
}
