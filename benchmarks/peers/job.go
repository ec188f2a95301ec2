package peers

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// app is the name of every job, and of its consumer group. Each job has a broker of its own.
const app = "shop"

// job is a stream job of one system, as the load generator sees it.
type job struct {
	*trial
	name   string
	broker *broker
	in     []*topic
	out    *topic
	engine *process
	check  *checker

	position int                // in the blocks of the dataset
	now      int64              // event time in Unix milliseconds
	ends     map[string][]int64 // of the input topics, without the marker of the last transaction
	fed      int64              // their sum
	records  int64              // in the input topics
}

// newJob starts a Leat broker with the topics of a job.
func (t *trial) newJob(ctx context.Context, name string, batchRecords int, settings ...string) (_ *job, err error) {
	if t.data == nil && name != hopsJob {
		t.data = newDataset(name, batchRecords, t.keys)
	}
	// Event time runs much faster than the clock, and must not overtake it.
	j := &job{trial: t, name: name, check: newChecker(name), ends: map[string][]int64{}, now: time.Now().Add(-100 * time.Hour).UnixMilli()}
	if j.broker, err = t.startLeat(ctx, settings...); err != nil {
		return nil, err
	}
	for _, name := range inputTopics(name) {
		in, err := j.broker.createTopic(ctx, name, partitions)
		if err != nil {
			return nil, err
		}
		j.in = append(j.in, in)
	}
	j.out, err = j.broker.createTopic(ctx, "out", partitions)
	return j, err
}

// startJob runs a job in one process until the trial ends.
func (t *trial) startJob(ctx context.Context, name string) (*job, error) {
	// These workloads do not measure how a group forms.
	j, err := t.newJob(ctx, name, t.batchRecords, "group.initial.rebalance.delay.ms=200")
	if err != nil {
		return nil, err
	}
	if j.engine, err = t.startEngine(t.system); err != nil {
		return nil, err
	}
	return j, j.start(ctx, 0)
}

// engineCommand returns the program that runs the jobs of a system.
func (b *bench) engineCommand(system string) []string {
	switch family(system) {
	case family(kafkaStreams):
		return b.java(".", "-Xms1g -Xmx1g -XX:+UseParallelGC", "Jobs")
	case family(flink):
		return b.java("flink", "-Xms1g -Xmx2g -XX:+UseParallelGC -Dorg.slf4j.simpleLogger.defaultLogLevel=warn", "FlinkJobs")
	case family(goka):
		return []string{b.competitors("target", "goka")}
	}
	return b.child
}

// startEngine returns a process that can run a job. A JVM stays for later trials.
func (t *trial) startEngine(system string) (_ *process, err error) {
	command := t.engineCommand(system)
	if command[0] != "java" {
		return t.scope.start(command...)
	}
	p := t.engines[family(system)]
	if p == nil || p.err() != nil {
		if p, err = t.engineScope.start(command...); err != nil {
			return nil, err
		}
		t.engines[family(system)], t.cold = p, true
	}
	t.jvms = append(t.jvms, p)
	t.scope.onReset(func() {
		ctx, cancel := context.WithTimeout(context.Background(), 15*time.Second)
		defer cancel()
		_, _ = p.ask(ctx, "stop") // after an error, the next trial starts another JVM
	})
	return p, nil
}

func (j *job) stateDir(instance int) string {
	return filepath.Join(j.scope.dir, fmt.Sprint("state-", instance))
}

func (j *job) start(ctx context.Context, instance int) error {
	name := j.name
	switch j.system {
	case quickStreams:
		name += "-10ms"
	case fastLeat:
		name += fastSuffix
	}
	_, err := j.engine.ask(ctx, "start", name, app, j.broker.address, j.stateDir(instance))
	return err
}

// commitInterval returns the usual time between two commits of the job under load.
func (j *job) commitInterval() time.Duration {
	if j.system == flink {
		return time.Second
	}
	return 100 * time.Millisecond
}

// await waits until the job has committed all input and the correct output, and returns the time of its last commit.
// Meanwhile it calls progress with the sum of the committed offsets.
//
// The offsets do not tell when the job is done, because records may still be in a repartition topic. Only the output
// does, but reading it would take CPU time from the job. So await reads it when the job has committed nothing for a moment.
func (j *job) await(ctx context.Context, patience time.Duration, progress func(offsets int64)) (time.Time, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	c, err := dial(ctx, j.broker.address)
	if err != nil {
		return time.Time{}, err
	}
	quiet := min(j.time/10, j.commitInterval()+300*time.Millisecond)
	var offsets int64
	var output []int64
	for changed := time.Now(); ; time.Sleep(min(quiet, 50*time.Millisecond)) {
		newOffsets, consumed, err := j.committedInput(ctx, c)
		if err != nil {
			return changed, err
		}
		newOutput, err := j.out.endsVia(ctx, c, committed)
		if err != nil {
			return changed, err
		}
		if newOffsets != offsets || !slices.Equal(newOutput, output) {
			offsets, output, changed = newOffsets, newOutput, time.Now()
			progress(offsets)
			continue
		}
		idle := time.Since(changed)
		if consumed && idle >= quiet {
			if ok, err := j.check.matches(ctx, j.out, output); ok || err != nil {
				return changed, err
			}
		}
		switch {
		case j.engine.err() != nil:
			return changed, j.engine.err()
		case idle > patience && consumed:
			return changed, fmt.Errorf("%w\n%s", errWrongOutput, j.engine.endOfLog())
		case idle > patience:
			return changed, fmt.Errorf("the job is stuck after %d of %d offsets\n%s", offsets, j.fed, j.engine.endOfLog())
		}
	}
}

// committedInput returns the sum of the committed offsets of the job, and reports whether they include all input.
// Offsets beyond the input, such as that of a transaction marker, do not count.
func (j *job) committedInput(ctx context.Context, c *conn) (offsets int64, all bool, err error) {
	if j.system == flink { // it commits its last offsets up to ten seconds late, when its poll of the consumer ends
		read, err := j.engine.ask(ctx, "records")
		return j.fed - j.records + read, read == j.records, err
	}
	request := kmsg.OffsetFetchRequest{Version: 6, Group: app}
	for _, in := range j.in {
		request.Topics = append(request.Topics, kmsg.OffsetFetchRequestTopic{Topic: in.name, Partitions: in.partitions})
	}
	response, err := request.RequestWith(ctx, c)
	if err != nil {
		return 0, false, err
	}
	for _, t := range response.Topics {
		for _, p := range t.Partitions {
			offsets += min(max(p.Offset, 0), j.ends[t.Topic][p.Partition])
		}
	}
	return offsets, offsets == j.fed, nil
}
