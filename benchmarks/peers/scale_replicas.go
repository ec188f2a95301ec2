package peers

import (
	"context"
	"time"
)

// eachRoundTrip calls f twice: without and with an added network delay.
func (t *trial) eachRoundTrip(b *broker, f func() error) error {
	for _, t.point.RoundTrip = range []time.Duration{0, roundTrip} {
		b.network.roundTrip.Store(int64(t.point.RoundTrip))
		if err := f(); err != nil {
			return err
		}
		t.cold = false
	}
	return nil
}

// replicatedBacklog measures the filter on a backlog.
func replicatedBacklog(ctx context.Context, t *trial) error {
	if t.data == nil {
		t.data = newDataset(filterJob, t.batchRecords, 0)
	}
	j, err := t.newScaleJob(ctx, filterJob)
	if err != nil {
		return err
	}
	if err := j.startBalanced(ctx, 1); err != nil {
		return err
	}
	if _, err := j.process(ctx, j.inputs(j.next(1))); err != nil {
		return err
	}
	backlogs := j.measureBacklogs(float64(10 * t.data.records))
	return t.eachRoundTrip(j.broker, func() error { return t.warmAndRecord(ctx, j.engine, backlogs) })
}

// replicatedCommands compares command latency with the latency of a single produce request, which is the lower bound
// for a durable command.
func replicatedCommands(ctx context.Context, t *trial) error {
	s, err := t.startScaleAccounts(ctx)
	if err != nil {
		return err
	}
	to, err := s.broker.createTopic(ctx, "single", 1)
	if err != nil {
		return err
	}
	var all []call
	err = t.eachRoundTrip(s.broker, func() error {
		t.row = "commands"
		if err := (commands{callers: 1, keys: 10_000}).record(ctx, t, s, s.engine, &all); err != nil {
			return err
		}
		t.row = "commands-8"
		t.cold = false
		if err := (commands{callers: 8, keys: 10_000}).record(ctx, t, s, s.engine, &all); err != nil {
			return err
		}
		return t.recordProduce(ctx, to)
	})
	if err != nil {
		return err
	}
	return checkEvents(ctx, s, all)
}

// recordProduce records the latency of single produce requests.
func (t *trial) recordProduce(ctx context.Context, to *topic) error {
	t.row = "produce"
	return t.warmAndRecord(ctx, nil, func(ctx context.Context, d time.Duration) (sample, error) {
		return t.meteredTogether(func() (sample, float64, error) { return to.produceOneByOne(ctx, d) })
	})
}

// produceOneByOne returns the median time of a produce request for a topic with one partition, and the number of requests.
func (t *topic) produceOneByOne(ctx context.Context, d time.Duration) (sample, float64, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var c *conn
	leaders, err := t.leaders(ctx, t.name)
	for address := range leaders {
		c, err = dial(ctx, address)
	}
	if err != nil {
		return sample{}, 0, err
	}
	request := encode(produceRequest(t.name, 0, randomBatch(200)))
	return timeOneByOne(d, func() error { return c.produce(request) })
}

// timeOneByOne repeats a step for a duration. It returns the step's median time, and the number of steps.
func timeOneByOne(d time.Duration, step func() error) (sample, float64, error) {
	var calls []call
	for start := time.Now(); len(calls) == 0 || time.Since(start) < d; {
		began := time.Since(start)
		if err := step(); err != nil {
			return sample{}, 0, err
		}
		calls = append(calls, call{began: began, ended: time.Since(start)})
	}
	return summarize(calls, true), float64(len(calls)), nil
}
