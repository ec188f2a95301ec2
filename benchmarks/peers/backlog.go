package peers

import (
	"cmp"
	"context"
	"time"

	"github.com/leatlog/leat/internal/kafka/record"
)

const (
	batchRecords = 500
	blockRecords = partitions * batchRecords
)

// backlog is a workload in which a running job, whose state has all keys, processes input as fast as it can.
type backlog struct {
	job  string
	keys int // 0 stands for the option Keys
}

func (w backlog) prepare(ctx context.Context, b *bench, t *trial) error {
	keys := min(cmp.Or(w.keys, b.Keys), b.Keys)
	j, err := b.newJob(ctx, t, func() *dataset {
		return newDataset(w.job, keys, batchRecords, max(2*keys, min(40*keys, 400_000))/blockRecords*blockRecords)
	}, quickGroups)
	if err != nil {
		return err
	}
	if t.System == readLimit {
		return j.prepareRead(ctx, t, j.next(1000))
	}
	if w.job == joinJob {
		users, err := j.in.createTopic(ctx, j.app+"-users", partitions)
		if err != nil {
			return err
		}
		if err := users.write(ctx, nil, j.data.table(userRow), j.beforeInput); err != nil {
			return err
		}
	}
	if err := b.startJob(ctx, t, j); err != nil {
		return err
	}
	// Each system gets as much input as it can process in the same time, so that the wait for the last commit has
	// the same weight for all.
	rate := map[string]float64{leat: 1e6, kafkaStreams: 1e5, goka: 3e4}[t.System] // a first guess
	t.measure = func(ctx context.Context, d time.Duration) (sample, error) {
		s, err := j.measureBacklog(ctx, int(rate*2*d.Seconds()/blockRecords)+1, d)
		rate = max(s.Value, rate/2)
		return s, err
	}
	if w.keys > 0 || t.System == leat {
		return j.process(ctx, j.data.allKeys())
	}
	// The competitors would need minutes to count all keys. A restore makes the same writes to their stores.
	if err := j.fillChangelog(ctx, t.System); err != nil {
		return err
	}
	return j.restore(ctx)
}

// measureBacklog measures from the moment at which the input is visible until the job has committed it. The CPU time
// also includes background work, such as compactions, for up to linger.
func (j *job) measureBacklog(ctx context.Context, blocks int, linger time.Duration) (sample, error) {
	tx, err := j.in.begin(ctx)
	if err != nil {
		return sample{}, err
	}
	if err := j.feed(ctx, tx, j.next(blocks)); err != nil {
		return sample{}, err
	}
	ends, err := j.in.ends(ctx)
	if err != nil {
		return sample{}, err
	}
	allocatedBefore, err := j.engine.ask(ctx, "allocations")
	if err != nil {
		return sample{}, err
	}
	before, _ := usage(j.engine)
	start := time.Now()
	if err := tx.commit(ctx); err != nil {
		return sample{}, err
	}
	if err := j.awaitCommit(ctx, ends); err != nil {
		return sample{}, err
	}
	seconds, records := time.Since(start).Seconds(), float64(blocks*blockRecords)
	awaitIdle(linger, j.engine)
	after, memory := usage(j.engine)
	allocated, err := j.engine.ask(ctx, "allocations")
	return sample{
		Value: records / seconds, CPU: (after - before) * 1e6 / records, Memory: memory,
		Allocations: float64(allocated-allocatedBefore) / records,
	}, err
}

// prepareRead measures a consumer that fetches, decompresses and splits the blocks, and does nothing else.
func (j *job) prepareRead(ctx context.Context, t *trial, blocks []block) error {
	records := 0
	for _, b := range blocks {
		records += b.records()
	}
	t.measure = func(ctx context.Context, _ time.Duration) (sample, error) {
		before, _ := usage(self())
		start := time.Now()
		err := parallel(ctx, partitions, func(ctx context.Context, p int) error {
			return j.in.read(ctx, p, 0, int64(records/partitions), func(*record.Record) {})
		})
		after, _ := usage(self())
		return sample{Value: float64(records) / time.Since(start).Seconds(), CPU: (after - before) * 1e6 / float64(records)}, err
	}
	return j.feed(ctx, nil, blocks)
}
