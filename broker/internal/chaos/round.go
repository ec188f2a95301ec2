//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/leatlog/leat/internal/testenv/procs"
)

// healing is how long a cluster may take to recover.
const healing = 90 * time.Second

// round runs one cluster under faults.
type round struct {
	seed     uint64
	size     int
	duration time.Duration
	only     string // part of a fault's name, or "" for all
	binary   string // the leat command
	app      string // the stream app
	dir      string
	cluster  *cluster
	clients  []*procs.Process
	result   *result
}

// run runs the round. It returns an error if the harness fails or the cluster does not recover.
func (r *round) run() (err error) {
	net, err := newNetwork(r.members())
	if err != nil {
		return err
	}
	defer net.remove()
	defer func() {
		for _, p := range r.clients {
			p.Kill()
		}
	}()
	r.cluster, err = startCluster(r.binary, r.dir, net, r.size)
	defer r.cluster.remove()
	if err != nil {
		return err
	}
	for _, topic := range sortedKeys(partitions) {
		if err := r.cluster.createTopic(topic, partitions[topic]); err != nil {
			return fmt.Errorf("create %s: %w", topic, err)
		}
	}
	if _, err := await(healing, r.cluster.inSync); err != nil {
		return fmt.Errorf("at the start: %w", err)
	}
	if err := r.cluster.startProcessors(r.app, int(r.seed%2)); err != nil {
		return fmt.Errorf("at the start: %w", err)
	}
	if err := r.startClients(); err != nil {
		return err
	}
	if err := r.burn(); err != nil {
		return err
	}
	if err := r.stopClients(); err != nil {
		return err
	}
	if err := net.unplug(clients); err != nil {
		return err
	}
	if _, err := r.recover(); err != nil { // this also gives delayed requests time to arrive
		return err
	}
	if err := r.stopProcessors(); err != nil {
		return err
	}
	return r.check()
}

// members returns all members of the network.
func (r *round) members() []int {
	list := []int{clients, stormNamespace}
	for i := range r.size {
		list = append(list, i+1)
	}
	for i := range processorCount {
		list = append(list, firstProcessor+i)
	}
	return list
}

func (r *round) startClients() error {
	self, err := os.Executable()
	if err != nil {
		return err
	}
	for i, kind := range sortedKeys(workloads) {
		p := r.cluster.process("client-"+kind, clients, self, "client", "--kind", kind, "--brokers", strings.Join(r.cluster.addresses(), ","),
			"--out", r.history(kind), "--seed", fmt.Sprint(r.seed+uint64(i)))
		if err := p.Start(); err != nil {
			return err
		}
		r.clients = append(r.clients, p)
	}
	return nil
}

func (r *round) history(kind string) string { return filepath.Join(r.dir, kind+".jsonl") }

func (r *round) stopClients() error {
	for _, p := range r.clients {
		p.Signal(syscall.SIGTERM)
	}
	for _, p := range r.clients {
		if status, err := p.Stop(); err != nil || status != 0 {
			return errors.Join(fmt.Errorf("%s ended with status %d: %s", p.Name, status, p.LastWords()), err)
		}
	}
	return nil
}

// burn injects faults one after another for the round's duration, and then waits for the cluster to recover.
func (r *round) burn() error {
	random := rand.New(rand.NewPCG(r.seed, 0))
	var kinds []fault
	for _, f := range faults {
		if r.only == "" || strings.Contains(f.name, r.only) {
			kinds = append(kinds, f)
		}
	}
	if len(kinds) == 0 {
		return fmt.Errorf("unknown fault %q", r.only)
	}
	for i, f := range procs.Schedule(random, r.duration, kinds) {
		rest(random, 200, 1500)
		if f.calm {
			if _, err := r.recover(); err != nil {
				return fmt.Errorf("before %q: %w", f.name, err)
			}
		}
		fmt.Fprintf(os.Stderr, "%s %s\n", time.Now().Format("15:04:05.000"), f.name)
		if err := f.inject(r.cluster, rand.New(rand.NewPCG(random.Uint64(), 1))); err != nil {
			return fmt.Errorf("%s: %w", f.name, err)
		}
		r.result.faults[f.name]++
		if err := r.supervise(); err != nil {
			return fmt.Errorf("%s: %w", f.name, err)
		}
		// Only wait for recovery half of the time, so that some faults hit a cluster that is still recovering.
		if i%2 == 0 {
			recovered := r.whole
			if f.app {
				recovered = r.cluster.processed()
			}
			took, err := r.until(recovered)
			if err != nil {
				return fmt.Errorf("no recovery from %q: %w", f.name, err)
			}
			r.result.recoveries[f.name] = append(r.result.recoveries[f.name], took)
		}
	}
	_, err := r.recover()
	return err
}

// recover waits until the cluster has recovered, and returns how long that took.
func (r *round) recover() (time.Duration, error) { return r.until(r.whole) }

// until retries a check until it succeeds, supervising the processes meanwhile, and returns how long it waited.
func (r *round) until(what func(context.Context) error) (time.Duration, error) {
	var ended error
	took, err := await(healing, func(ctx context.Context) error {
		if ended = r.supervise(); ended != nil {
			return nil // stop retrying; the error is returned below
		}
		return what(ctx)
	})
	return took, errors.Join(ended, err)
}

// supervise restarts nodes that stopped because their disk was full, and processors that ended with an error. It
// returns an error if a process ended for another reason.
func (r *round) supervise() error {
	for _, n := range r.cluster.nodes {
		if !n.Died() {
			continue
		}
		last := n.LastWords()
		if !strings.Contains(last, "no space left on device") {
			return fmt.Errorf("%s ended by itself: %s", n.Name, last)
		}
		r.result.restarts++
		if err := n.Start(); err != nil {
			return err
		}
	}
	for _, p := range r.cluster.processors {
		if !p.Died() {
			continue
		}
		last := p.LastWords()
		if p.State().ExitCode() != 1 { // a panic, or a signal
			return fmt.Errorf("%s ended with %v: %s", p.Name, p.State(), last)
		}
		r.result.errors["stream app ended: "+last]++
		r.result.appRestarts++
		if err := p.Start(); err != nil {
			return err
		}
	}
	return nil
}

// whole returns an error unless all replicas are in sync and each partition accepts a record.
func (r *round) whole(ctx context.Context) error {
	if err := r.cluster.inSync(ctx); err != nil {
		return err
	}
	client, err := kgo.NewClient(append(clientOptions(r.cluster.addresses()), kgo.RecordPartitioner(kgo.ManualPartitioner()))...)
	if err != nil {
		return err
	}
	defer client.Close()
	var records []*kgo.Record
	for _, topic := range []string{plainTopic, idempotentTopic, transactionTopic, registerTopic} {
		for p := range partitions[topic] {
			records = append(records, &kgo.Record{Topic: topic, Partition: p, Value: []byte(probeValue)})
		}
	}
	return client.ProduceSync(ctx, records...).FirstErr()
}

// probeValue is the value of records that the harness writes.
const probeValue = "probe"

// check reads all topics and runs the checkers.
func (r *round) check() error {
	var ops []operation
	for _, kind := range sortedKeys(workloads) {
		list, err := readHistory(r.history(kind))
		if err != nil {
			return err
		}
		ops = append(ops, list...)
	}
	for _, op := range ops {
		if r.result.operations[op.Kind] == nil {
			r.result.operations[op.Kind] = map[outcome]int{}
		}
		r.result.operations[op.Kind][op.Outcome]++
		if op.Outcome == unknown {
			producer, _, _ := strings.Cut(op.Client, "-")
			r.result.errors[producer+": "+op.Error]++
		}
	}
	ends, err := r.cluster.stableEnds(partitions)
	if err != nil {
		return err
	}
	// Give the nodes time to finish repairing damaged segments. The final check reports any damage that remains.
	var first error
	took, _ := await(healing, func(context.Context) error {
		var damage violations
		err := errors.Join(r.checkFiles(&damage, ends, true), damage.err())
		if first == nil {
			first = err
		}
		return err
	})
	if first != nil {
		fmt.Fprintf(os.Stderr, "for %v after the end: %v\n", took.Round(100*time.Millisecond), first)
	}
	all, err := r.cluster.read(ends, kgo.ReadUncommitted())
	if err != nil {
		return err
	}
	onlyCommitted, err := r.cluster.read(ends, kgo.ReadCommitted())
	if err != nil {
		return err
	}
	v := &r.result.violations
	checkAcknowledged(v, ops, all)
	checkConsumed(v, ops, all)
	all, onlyCommitted = withoutProbes(all), withoutProbes(onlyCommitted)
	checkWritten(v, ops, all.without(countsTopic, windowsTopic))
	checkOrder(v, all, idempotentTopic)
	checkTransactions(v, ops, onlyCommitted, transactionTopic)
	checkOffsets(v, ops, groupName, ends)
	checkAppends(v, ops, registerTopic)
	checkTopics(v, ops)
	if err := r.checkApp(v, ops, onlyCommitted); err != nil {
		return err
	}
	for _, n := range r.cluster.nodes {
		if _, err := n.Stop(); err != nil {
			return err
		}
	}
	return r.checkFiles(v, ends, false)
}

// checkFiles compares segment files across nodes. The nodes may be running, as long as no client is writing.
func (r *round) checkFiles(v *violations, ends map[topicPartition]int64, running bool) error {
	for p, end := range ends {
		replicas := map[string][]batch{}
		for _, n := range r.cluster.nodes {
			dir := filepath.Join(n.dir, "data", p.String())
			if _, err := os.Stat(dir); errors.Is(err, os.ErrNotExist) {
				continue // in a larger cluster not every node has every partition
			}
			list, err := readSegments(dir, running)
			if err != nil {
				v.add("node %d: %v", n.id, err)
			}
			replicas[fmt.Sprint("node ", n.id)] = list
			if !running {
				r.result.batches += len(list)
			}
		}
		if len(replicas) < 3 {
			v.add("%s has %d replicas", p, len(replicas))
		}
		checkReplicas(v, replicas, end, p)
	}
	return nil
}
