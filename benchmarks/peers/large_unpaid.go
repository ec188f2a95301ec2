package peers

import (
	"context"
	"errors"
	"time"
)

// leastUnpaidBlocks is how many blocks unpaidOrders needs: one for the restart, one more with partners, and one without.
const leastUnpaidBlocks = 3

// unpaidOrders is a workload in which a left join holds one waiting record for each key, in a container from the start. After a
// restart, one record in a hundred finds a partner. Then all windows end, and the process is killed while it emits the other
// records. Each record must get exactly one result.
func unpaidOrders(ctx context.Context, t *trial) error {
	t.data = newProfiles(t.batchRecords, t.keys/2, largeProfileBytes)
	j, err := t.newContainedJob(ctx, leftJoinVariant)
	if err != nil {
		return err
	}
	j.check = newChecker(profilesJob + joinVariant)
	payments, err := j.broker.createTopic(ctx, "payments", partitions)
	if err != nil {
		return err
	}
	if err := errors.Join(j.container.limit(containerBytes), j.launch(ctx)); err != nil {
		return err
	}
	j.row = "unpaid-load"
	err = j.record(ctx, j.engine, func(ctx context.Context, _ time.Duration) (sample, error) {
		return j.process(ctx, j.everyKey(largeJoinWindow*3/4))
	})
	if err != nil {
		return err
	}
	if err := j.awaitCompactions(ctx); err != nil {
		return err
	}

	j.in = []*topic{payments}
	if err := j.measureRestart(ctx, "unpaid", t.data.blocks[:1]); err != nil {
		return err
	}
	paid := 2 + len(t.data.blocks)/100
	if _, err := j.process(ctx, j.inputs(t.data.blocks[1:paid])); err != nil {
		return err
	}
	return j.emitUnpaid(ctx, t.data.blocks[paid:])
}

// emitUnpaid ends all windows, and kills the process after a tenth of the unpaid records. It measures how fast a new process
// emits the rest, including the time that it needs to start.
func (j *containedJob) emitUnpaid(ctx context.Context, unpaid []*block) error {
	before, err := j.out.ends(ctx, committed)
	if err != nil {
		return err
	}
	results := countRecords(j.inputs(unpaid)) // the checker expects the same result as for a pair
	muchLater := input{unpaid[0], j.now + 2*largeJoinWindow.Milliseconds()}
	if err := j.feed(ctx, nil, []input{muchLater}); err != nil {
		return err
	}
	var emitted int64 // includes a few transaction markers
	for ; emitted < results/10; time.Sleep(10 * time.Millisecond) {
		ends, err := j.out.ends(ctx, committed)
		if err := errors.Join(err, j.engine.err()); err != nil {
			return err
		}
		emitted = sum(ends) - sum(before)
	}
	j.engine.kill()
	start := time.Now()
	if err := j.launch(ctx); err != nil {
		return err
	}
	j.row = "unpaid-emit"
	return j.record(ctx, j.engine, func(ctx context.Context, _ time.Duration) (sample, error) {
		return j.metered(j.engine, func() (sample, float64, error) {
			end, err := j.await(ctx, j.patience, func(int64) {})
			took := end.Sub(start)
			rest := float64(max(1, results-emitted))
			return spread(rest/took.Seconds(), nil, took), rest, err
		})
	})
}
