package peers

import (
	"context"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
)

// joinHeap measures how much a stream join's live heap grows, relative to the JSON that it must keep. By default, it
// sends 20,000 events to fill the buffers, and then measures the next 100,000. None of them expires during the run.
func joinHeap(ctx context.Context, t *trial) error {
	const warmBlocks, measuredBlocks = 5, 25
	j, err := t.startJob(ctx, joinJob)
	if err != nil {
		return err
	}
	// The blocks arrive one at a time, because a backlog would also grow the fetch buffers.
	heapAfter := func(blocks []*block) (int64, error) {
		for _, b := range blocks {
			if _, err := j.process(ctx, j.inputs([]*block{b})); err != nil {
				return 0, err
			}
		}
		return j.engine.ask(ctx, "heap")
	}
	before, err := heapAfter(j.next(warmBlocks))
	if err != nil {
		return err
	}
	blocks := j.next(measuredBlocks)
	bytes := 0
	for _, b := range blocks {
		bytes += b.eventBytes
	}
	return t.record(ctx, j.engine, func(context.Context, time.Duration) (sample, error) {
		return t.metered(j.engine, func() (sample, float64, error) {
			after, err := heapAfter(blocks)
			return sample{Value: float64(after-before) / float64(bytes)}, 0, err
		})
	})
}

// commandSteps measures one caller's latency, and then a bare transaction and a synced produce request on the same cluster.
func commandSteps(ctx context.Context, t *trial) error {
	s, err := t.startScaleAccounts(ctx)
	if err != nil {
		return err
	}
	to, err := s.broker.createTopic(ctx, "single", 1)
	if err != nil {
		return err
	}
	s.broker.network.roundTrip.Store(int64(t.point.RoundTrip))
	var all []call
	t.nextSample = func(ctx context.Context) error {
		t.row = "commands"
		if err := (commands{callers: 1, keys: 10_000}).record(ctx, t, s, s.engine, &all); err != nil {
			return err
		}
		if err := checkEvents(ctx, s, all); err != nil {
			return err
		}
		if err := t.recordTransaction(ctx, to); err != nil {
			return err
		}
		return t.recordProduce(ctx, to)
	}
	return t.nextSample(ctx)
}

// recordTransaction records the latency of consecutive transactions with one record and no offsets. Every command
// needs a transaction, so this is a lower bound on command latency.
func (t *trial) recordTransaction(ctx context.Context, to *topic) error {
	producer, err := to.client.NewProducer(ctx, client.ProducerConfig{TransactionalID: "bare"})
	if err != nil {
		return err
	}
	defer producer.Close()
	out, err := producer.Topic(ctx, to.name)
	if err != nil {
		return err
	}
	commitOne := func(ctx context.Context) error {
		if err := out.Append(0, time.Now().UnixMilli(), nil, make([]byte, 200), nil); err != nil {
			return err
		}
		if err := producer.Flush(ctx); err != nil {
			return err
		}
		return producer.EndTransaction(ctx, true)
	}
	t.row = "transaction"
	return t.warmAndRecord(ctx, nil, func(ctx context.Context, d time.Duration) (sample, error) {
		return t.meteredTogether(func() (sample, float64, error) {
			return timeOneByOne(d, func() error { return commitOne(ctx) })
		})
	})
}

// clientBytes is a workload that counts the bytes which clients read per command, first with one client and then with 64.
type clientBytes struct {
	topicsOnly      bool
	replyPartitions int32
}

func (w clientBytes) run(ctx context.Context, t *trial) error {
	s, err := t.startAccountsWith(ctx, w.replyPartitions)
	if err != nil {
		return err
	}
	s.topicsOnly = w.topicsOnly
	name := t.row
	var group callers
	for _, size := range []int{1, 64} {
		for len(group.clients) < size {
			group.clients = append(group.clients, s.withNewClient())
		}
		t.row = fmt.Sprint(name, "-", size)
		// Discard the first sample, which includes connection setup and metadata requests.
		if _, err := group.bytesPerCommand(ctx, t.time); err != nil {
			return err
		}
		if err := t.record(ctx, s.engine, group.bytesPerCommand); err != nil {
			return err
		}
	}
	return checkEvents(ctx, s, group.calls)
}

// callers are clients with one caller each, and the calls that they have made.
type callers struct {
	clients []leatAccounts
	calls   []call
}

// bytesPerCommand measures how many bytes the clients read per command. It uses the kernel's count for this whole
// process, so that no connection can be overlooked.
func (c *callers) bytesPerCommand(ctx context.Context, d time.Duration) (sample, error) {
	bytesRead := func() float64 { return procValue(pid(os.Getpid()).proc("io"), "rchar:") }
	before := bytesRead()
	byClient := make([][]call, len(c.clients))
	err := parallel(ctx, len(c.clients), func(ctx context.Context, i int) (err error) {
		byClient[i], err = commands{callers: 1, keys: 10_000}.send(ctx, c.clients[i], d)
		return err
	})
	calls := slices.Concat(byClient...)
	c.calls = append(c.calls, calls...)
	return sample{Value: (bytesRead() - before) / float64(len(calls)), Seconds: d.Seconds()}, err
}
