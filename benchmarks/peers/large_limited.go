package peers

import (
	"context"
	"errors"
	"os"
	"time"
)

const (
	// largeProfileBytes makes 20 million keys take about 3.8 GB in Leat.
	largeProfileBytes = 150
	// largeJoinWindow is long enough that no record expires during the join workload.
	largeJoinWindow = time.Hour
)

// limitedUpdates is a workload that updates random keys in a container that is much smaller than the state.
func limitedUpdates(ctx context.Context, t *trial) error {
	if t.data == nil {
		t.data = newProfiles(t.batchRecords, t.keys, largeProfileBytes)
	}
	j, err := t.newContainedJob(ctx, limitedVariant)
	if err != nil {
		return err
	}
	if t.system == kafkaStreams {
		err = j.loadFromChangelog(ctx)
	} else {
		err = j.load(ctx, 0)
	}
	if err != nil {
		return err
	}
	if err := j.measureWithLimit(ctx, "updates"); err != nil {
		return err
	}
	if err := j.measureRestart(ctx, "updates", j.next(1)); err != nil || t.system != leat {
		return err
	}
	return j.measureRestore(ctx)
}

// limitedJoin is a workload that fills one side of a stream join. Each record on the other side then matches a random
// stored record.
func limitedJoin(ctx context.Context, t *trial) error {
	if t.data == nil {
		t.data = newProfiles(t.batchRecords, t.keys/2, largeProfileBytes)
	}
	j, err := t.newContainedJob(ctx, joinVariant)
	if err != nil {
		return err
	}
	j.check = newChecker(profilesJob + joinVariant)
	payments, err := j.broker.createTopic(ctx, "payments", partitions)
	if err != nil {
		return err
	}
	if err := j.load(ctx, largeJoinWindow*3/4); err != nil {
		return err
	}
	j.in = []*topic{payments}
	if err := j.measureWithLimit(ctx, "join"); err != nil {
		return err
	}
	return j.measureRestart(ctx, "join", j.next(1))
}

// everyKey returns one record for each key, spread over a span of event time. The checker expects no results for them.
func (j *job) everyKey(span time.Duration) (inputs []input) {
	for _, b := range j.data.blocks {
		inputs = append(inputs, input{b, j.now})
		j.now += span.Milliseconds() / int64(len(j.data.blocks))
	}
	return inputs
}

// load launches the job, and lets it process one record for each key.
func (j *containedJob) load(ctx context.Context, span time.Duration) error {
	if err := j.launch(ctx); err != nil {
		return err
	}
	_, err := j.process(ctx, j.everyKey(span))
	return err
}

// loadFromChangelog lets Kafka Streams restore the keys, which is several times faster than processing them. A new
// key's changelog record equals its input record.
func (j *containedJob) loadFromChangelog(ctx context.Context) error {
	compacting := *j.broker
	compacting.topicConfig = map[string]string{"cleanup.policy": "compact"}
	changelog, err := compacting.createTopic(ctx, app+"-profiles-changelog", partitions)
	if err != nil {
		return err
	}
	if err := j.broker.write(ctx, nil, []*topic{changelog}, j.everyKey(0)); err != nil {
		return err
	}
	_, err = j.launchAndUpdate(ctx, j.next(1))
	return err
}

// launchAndUpdate launches the job, and returns how long it took until every task had committed correct results for the blocks.
func (j *containedJob) launchAndUpdate(ctx context.Context, blocks []*block) (time.Duration, error) {
	if err := j.feed(ctx, nil, j.inputs(blocks)); err != nil {
		return 0, err
	}
	start := time.Now()
	if err := j.launch(ctx); err != nil {
		return 0, err
	}
	end, err := j.await(ctx, j.timeout, func(int64) {}) // no commits show progress during a restore
	return end.Sub(start), err
}

// measureWithLimit waits for the end of all compactions, limits the container, and measures backlogs of random keys.
func (j *containedJob) measureWithLimit(ctx context.Context, workload string) error {
	if err := j.awaitCompactions(ctx); err != nil {
		return err
	}
	j.syncDisks() // the kernel can't take dirty pages away from the container
	if err := j.container.limit(containerBytes); err != nil {
		return err
	}
	j.row = workload + "-rate"
	backlogs := j.measureBacklogs(float64(j.data.records))
	if err := j.warm(ctx, backlogs); err != nil {
		return err
	}
	if _, err := backlogs(ctx, j.time); err != nil { // lets the page cache adapt to the limit
		return err
	}
	for range j.samples {
		if err := j.recordWarm(ctx, j.engine, backlogs); err != nil {
			return err
		}
	}
	return nil
}

// awaitCompactions returns once the process has written almost nothing for a while.
func (j *containedJob) awaitCompactions(ctx context.Context) error {
	const almostNothing = 1 << 20
	for {
		before := j.engine.pid().usage().written
		select {
		case <-time.After(j.settle):
		case <-ctx.Done():
			return ctx.Err()
		}
		if j.engine.pid().usage().written-before < almostNothing {
			return j.engine.err()
		}
	}
}

// stop ends the process after a clean shutdown.
func (j *containedJob) stop(ctx context.Context) error {
	_, err := j.engine.ask(ctx, "stop")
	j.engine.kill()
	j.syncDisks()
	return err
}

// measureRestart measures which share of its files a new process reads from the disk until it has processed the blocks.
func (j *containedJob) measureRestart(ctx context.Context, workload string, blocks []*block) error {
	if j.system == flink { // it would copy all state from its last checkpoint
		return nil
	}
	if err := j.stop(ctx); err != nil {
		return err
	}
	files, err := fileSizes(j.stateDir(0))
	if err != nil {
		return err
	}
	for name := range files {
		if err := evict(name); err != nil {
			return err
		}
	}
	if _, err := j.launchAndUpdate(ctx, blocks); err != nil {
		return err
	}
	size := float64(totalSize(files))
	read := j.engine.pid().usage().read
	return errors.Join(j.saveFigure(workload+"-size", size/1e9), j.saveFigure(workload+"-restart", 100*read/size))
}

// measureRestore measures a start with an empty directory.
func (j *containedJob) measureRestore(ctx context.Context) error {
	if err := errors.Join(j.stop(ctx), os.RemoveAll(j.stateDir(0))); err != nil {
		return err
	}
	j.row = "restore"
	brokerBefore := j.broker.pid().usage()
	took, err := j.launchAndUpdate(ctx, j.next(1))
	if err != nil {
		return err
	}
	own := j.engine.pid().usage()
	brokerCPU := j.broker.pid().usage().cpu - brokerBefore.cpu
	return j.keep(sample{
		Value: took.Seconds(), Seconds: took.Seconds(), CPU: own.cpu * 1e6 / float64(j.keys), Written: own.written / float64(j.keys),
		Note: list(number(own.cpu/took.Seconds())+" cores", number(brokerCPU/took.Seconds())+" for the broker"),
	})
}
