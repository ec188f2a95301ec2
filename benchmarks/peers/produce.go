package peers

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"sync/atomic"
	"time"
)

// transfer moves data for about d. It returns the number of bytes and the elapsed time, excluding setup.
type transfer func(ctx context.Context, d time.Duration) (bytes int64, took time.Duration, err error)

// measureBroker returns a [measure] that calls f repeatedly. slice limits the duration of each call.
func (t *trial) measureBroker(b *broker, slice time.Duration, f transfer) measure {
	return func(ctx context.Context, d time.Duration) (sample, error) {
		return t.meteredAtDevice(b.nodes, func() (sample, float64, error) {
			var rates []float64
			var megabytes float64
			var total time.Duration
			for total < d {
				bytes, took, err := f(ctx, min(d, slice))
				if err != nil {
					return sample{}, 0, err
				}
				rates = append(rates, float64(bytes)/1e6/took.Seconds())
				megabytes += float64(bytes) / 1e6
				total += took
			}
			return spread(megabytes/total.Seconds(), rates, total), megabytes * 1e3, nil
		})
	}
}

// step makes one request and returns the number of bytes that it has transferred.
type step func() (int, error)

// repeat runs one client per partition, each repeating a step for the duration d. It returns the bytes transferred
// and the elapsed time. The first step isn't measured, because it may make the broker open files.
func (t *topic) repeat(ctx context.Context, d time.Duration, open func(c *conn, partition int) step) (int64, time.Duration, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var steps []step
	for p := range t.partitions {
		c, err := dial(ctx, t.address)
		if err != nil {
			return 0, 0, err
		}
		steps = append(steps, open(c, p))
		if _, err := steps[p](); err != nil {
			return 0, 0, err
		}
	}
	var total atomic.Int64
	start := time.Now()
	err := parallel(ctx, len(steps), func(_ context.Context, p int) error {
		for {
			size, err := steps[p]()
			total.Add(int64(size))
			if err != nil || time.Since(start) >= d {
				return err
			}
		}
	})
	return total.Load(), time.Since(start), err
}

// produce is a workload in which each producer has its own connection and partition, and waits for each response.
type produce struct {
	size      int
	producers int32
	fsync     bool // whether Leat syncs before acknowledging
}

func (w produce) run(ctx context.Context, t *trial) error {
	b, err := t.startBrokers(ctx, 1, w.fsync)
	if err != nil {
		return err
	}
	var to *topic
	defer func() { to.delete() }()
	return t.warmAndRecord(ctx, b.process, t.measureBroker(b, time.Second, func(ctx context.Context, d time.Duration) (_ int64, _ time.Duration, err error) {
		if to == nil {
			if to, err = b.createTopic(ctx, "", w.producers); err != nil {
				return 0, 0, err
			}
		}
		if !w.fsync || t.system == kafka { // without fsync, a whole sample could fill the disk
			defer func() { to.delete(); to = nil }()
		}
		return w.transfer(ctx, d, to)
	}))
}

// transfer produces for the duration d, then checks that the topic holds the acknowledged records.
func (w produce) transfer(ctx context.Context, d time.Duration, to *topic) (int64, time.Duration, error) {
	batch := randomBatch(w.size)
	acknowledged, err := to.ends(ctx, written)
	if err != nil {
		return 0, 0, err
	}
	bytes, took, err := to.repeat(ctx, d, func(c *conn, p int) step {
		request := encode(produceRequest(to.name, p, batch))
		return func() (int, error) {
			acknowledged[p] += int64(batch.Count())
			return len(batch), c.produce(request)
		}
	})
	if err != nil {
		return 0, 0, err
	}
	ends, err := to.ends(ctx, written)
	if err == nil && !slices.Equal(ends, acknowledged) {
		err = fmt.Errorf("the partitions have %d records, but %d were acknowledged", ends, acknowledged)
	}
	return bytes, took, err
}

// javaProducer is a workload in which Kafka's own producer, with its default settings, sends as fast as it can.
type javaProducer struct {
	replicas int // also the number of brokers
}

func (w javaProducer) run(ctx context.Context, t *trial) error {
	const recordBytes, partitions = 300, 16
	if !slices.Contains(t.wanted, family(kafka)) { // Kafka wasn't selected, so its producer hasn't been built yet
		if _, err := t.buildFamily(ctx, family(kafka)); err != nil {
			return err
		}
	}
	b, err := t.startBrokers(ctx, w.replicas, true)
	if err != nil {
		return err
	}
	to, err := b.createTopic(ctx, "", partitions)
	if err != nil {
		return err
	}
	defer to.delete()
	producer, err := t.startEngine(kafkaStreams, 0)
	if err != nil {
		return err
	}
	if _, err := producer.ask(ctx, "connect", b.address); err != nil {
		return err
	}
	var acknowledged int64
	return t.warmAndRecord(ctx, b.process, t.measureBroker(b, t.time/4, func(ctx context.Context, d time.Duration) (int64, time.Duration, error) {
		start := time.Now()
		sent, err := producer.ask(ctx, "produce", to.name, strconv.Itoa(recordBytes), fmt.Sprint(d.Milliseconds()))
		if err != nil {
			return 0, 0, err
		}
		took := time.Since(start)
		acknowledged += sent
		ends, err := to.ends(ctx, written)
		if err == nil && sum(ends) != acknowledged {
			err = fmt.Errorf("the topic has %d records, but %d were acknowledged", sum(ends), acknowledged)
		}
		return sent * recordBytes, took, err
	}))
}
