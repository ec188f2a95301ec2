package peers

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/stream"
)

// app is the app ID and consumer group for jobs that have a broker to themselves.
const app = "shop"

// job is a stream job of one system, as the load generator sees it.
type job struct {
	*trial
	name string
	// variant is appended to the name in the start command. See [limitedVariant].
	variant string
	app     string
	broker  *broker
	in      []*topic
	out     *topic
	engine  *process
	// engines lists all of the job's processes. Only the "scale" measurements use it.
	engines []*process
	check   *checker
	// queryPorts configures Leat's processes, by number. Processes without an entry use the default.
	queryPorts map[int]stream.QueryPort

	position int                // number of dataset blocks used so far
	now      int64              // event time in Unix milliseconds
	ends     map[string][]int64 // the input topics' end offsets, excluding the last commit marker
	fed      int64              // the sum of ends
	records  int64              // number of input records written
}

// newJob starts a Leat broker with the topics of a job.
func (t *trial) newJob(ctx context.Context, name string, batchRecords int, settings ...string) (*job, error) {
	if t.data == nil && name != hopsJob {
		t.data = newDataset(name, batchRecords, t.keys)
	}
	b, err := t.startLeat(ctx, settings...)
	if err != nil {
		return nil, err
	}
	return t.newJobOn(ctx, b, name, partitions)
}

// newJobOn creates the topics of a job.
func (t *trial) newJobOn(ctx context.Context, b *broker, name string, partitions int32) (_ *job, err error) {
	// Event time advances much faster than real time, so start far enough back that it never reaches the future.
	now := time.Now().Add(-100 * time.Hour).UnixMilli()
	j := &job{trial: t, name: name, app: app, broker: b, check: newChecker(name), ends: map[string][]int64{}, now: now}
	for _, name := range inputTopics(name) {
		in, err := b.createTopic(ctx, name, partitions)
		if err != nil {
			return nil, err
		}
		j.in = append(j.in, in)
	}
	j.out, err = b.createTopic(ctx, "out", partitions)
	return j, err
}

// startJob runs a job in one process until the trial ends.
func (t *trial) startJob(ctx context.Context, name string) (*job, error) {
	return t.startVariant(ctx, name, "")
}

// startVariant is like startJob, for a variant that has the job's input and results.
func (t *trial) startVariant(ctx context.Context, name, variant string) (*job, error) {
	// These workloads don't measure group formation, so shorten the initial rebalance delay.
	j, err := t.newJob(ctx, name, t.batchRecords, "group.initial.rebalance.delay.ms=200")
	if err != nil {
		return nil, err
	}
	j.variant = variant
	j.engine, err = t.startEngine(t.system, 0)
	if err != nil {
		return nil, err
	}
	return j, j.start(ctx, j.engine, 0)
}

// engineCommand returns the program that runs the jobs of a system.
func (b *bench) engineCommand(system string) []string {
	switch family(system) {
	case family(kafkaStreams):
		return b.java(".", "-Xms1g -Xmx1g -XX:+UseParallelGC", "Jobs")
	case family(flink):
		// The Kafka sink's metrics would log a warning at every checkpoint.
		const logging = "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn -Dorg.slf4j.simpleLogger.log.org.apache.flink.metrics=error"
		return b.java("flink", "-Xms1g -Xmx2g -XX:+UseParallelGC "+logging, "FlinkJobs")
	case family(goka):
		return []string{b.competitors("target", "goka")}
	}
	return b.child
}

// startEngine returns a process that can run a job. JVMs are kept, and reused by later trials that ask for the same
// number.
func (t *trial) startEngine(system string, number int) (_ *process, err error) {
	command := t.engineCommand(system)
	if command[0] != "java" {
		return t.scope.start(command...)
	}
	key := fmt.Sprint(family(system), number)
	p := t.engineJVMs[key]
	if p == nil || p.err() != nil {
		if p, err = t.engineScope.start(command...); err != nil {
			return nil, err
		}
		t.engineJVMs[key] = p
		t.cold = true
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

func (j *job) start(ctx context.Context, engine *process, instance int) error {
	name := j.name + j.variant
	if j.system == quickStreams {
		name += "-10ms"
	}
	port := j.queryPorts[instance]
	_, err := engine.ask(ctx, "start", name, j.app, j.broker.address, j.stateDir(instance), port.Listen, port.Advertise)
	return err
}

// commitInterval is the usual time between two commits of a job under load.
const commitInterval = 100 * time.Millisecond

// await waits until the job has committed all input and produced the correct output, and returns the time of its last
// commit. While waiting, it calls progress with the sum of the committed offsets.
//
// Input offsets don't show that the job is done, because records may still be in a repartition topic. Only the output
// does, but reading it would take CPU time from the job. So await reads the output only after commits have stopped.
//
// Flink commits only once a second, which would distort a short sample. For Flink, await instead returns the time at
// which it read its last record or emitted its last result.
func (j *job) await(ctx context.Context, patience time.Duration, progress func(offsets int64)) (time.Time, error) {
	quiet := min(j.time/10, commitInterval+300*time.Millisecond)
	var offsets int64
	var output []int64
	for changed := time.Now(); ; time.Sleep(min(quiet, 50*time.Millisecond)) {
		newOffsets, consumed, err := j.committedInput(ctx)
		if err != nil {
			return changed, err
		}
		newOutput, err := j.outputProgress(ctx)
		if err != nil {
			return changed, err
		}
		if newOffsets != offsets || !slices.Equal(newOutput, output) {
			offsets = newOffsets
			output = newOutput
			changed = time.Now()
			progress(offsets)
			continue
		}
		idle := time.Since(changed)
		if consumed && idle >= quiet {
			ends := output
			if j.system == flink {
				if ends, err = j.out.ends(ctx, committed); err != nil {
					return changed, err
				}
			}
			if ok, err := j.check.matches(ctx, j.out, ends); ok || err != nil {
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

// outputProgress returns the output topic's committed offsets, or the number of results that Flink has emitted.
func (j *job) outputProgress(ctx context.Context) ([]int64, error) {
	if j.system == flink {
		emitted, err := j.engine.ask(ctx, "results")
		return []int64{emitted}, err
	}
	return j.out.ends(ctx, committed)
}

// committedInput returns the sum of the committed offsets of the job, and reports whether they include all input.
// Offsets beyond the input, such as that of a transaction marker, do not count.
func (j *job) committedInput(ctx context.Context) (offsets int64, all bool, err error) {
	if j.system == flink { // Flink commits offsets up to ten seconds late, so ask it for its record count instead
		read, err := j.engine.ask(ctx, "records")
		return j.fed - j.records + read, read == j.records, err
	}
	var inputs []client.Partition
	for _, in := range j.in {
		inputs = append(inputs, in.all()...)
	}
	found, err := j.broker.client.CommittedSoFar(ctx, j.app, inputs)
	if err != nil {
		return 0, false, err
	}
	for p, o := range found {
		offsets += min(max(o.Offset, 0), j.ends[p.Topic][p.Partition])
	}
	return offsets, offsets == j.fed, nil
}
