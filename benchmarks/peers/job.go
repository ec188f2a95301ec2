package peers

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/internal/kafka/record"
)

// job is a stream job of one system, as the load generator sees it.
type job struct {
	data     *dataset
	app, dir string
	in, out  *topic
	engine   *process

	position int    // in data.randomKeys
	now      int64  // event time in Unix milliseconds
	checksum uint64 // of the correct output
	restored uint64 // the count at which each key starts
}

// quickGroups saves time in workloads that do not measure how a group forms.
const quickGroups = "group.initial.rebalance.delay.ms=500"

// newJob creates the topics of a job. All systems of a workload share the data and one Leat broker.
func (b *bench) newJob(ctx context.Context, t *trial, data func() *dataset, settings ...string) (j *job, err error) {
	if b.data == nil {
		if b.jobBroker, err = b.startLeat(ctx, 1, settings...); err != nil {
			return nil, err
		}
		b.data = data()
		b.row.onReset(func() { b.data = nil })
	}
	j = &job{data: b.data, app: strings.ReplaceAll(t.System, " ", "-"), dir: b.row.dir, now: time.Now().Add(-20 * time.Hour).UnixMilli()}
	t.Durability = map[string]string{leat: "exactly-once", kafkaStreams: "exactly-once", goka: "at-least-once"}[t.System]
	if j.in, err = b.jobBroker.createTopic(ctx, j.app+"-in", partitions); err != nil {
		return nil, err
	}
	j.out, err = b.jobBroker.createTopic(ctx, j.app+"-out", partitions)
	return j, err
}

// engineCommand returns the program that runs the jobs of a system.
func (b *bench) engineCommand(system string) []string {
	switch system {
	case kafkaStreams:
		return b.java("-Xms1g -Xmx1g -XX:+UseParallelGC", "Jobs")
	case goka:
		return []string{b.built("goka")}
	}
	return b.child
}

// startJob runs a job until the workload ends. Kafka Streams keeps its JVM for the next workload, so that it is warm.
func (b *bench) startJob(ctx context.Context, t *trial, j *job) (err error) {
	switch {
	case t.System != kafkaStreams:
		j.engine, err = b.row.start(b.engineCommand(t.System)...)
	case b.streams != nil && b.streams.err() == nil:
		j.engine = b.streams
	default:
		j.engine, err = b.jvms.start(b.engineCommand(t.System)...)
		b.streams, t.cold = j.engine, true
	}
	if err != nil {
		return err
	}
	switch t.System {
	case leat:
		t.profiled = j.engine
	case kafkaStreams:
		b.row.onReset(func() {
			ctx, cancel := context.WithTimeout(context.Background(), 15*time.Second)
			defer cancel()
			_, _ = j.engine.ask(ctx, "stop") // after an error, the next workload starts another JVM
		})
	}
	t.check = j.check
	return j.start(ctx, 0)
}

func (j *job) stateDir(instance int) string {
	return filepath.Join(j.dir, fmt.Sprint(j.app, "-", instance))
}

func (j *job) start(ctx context.Context, instance int) error {
	_, err := j.engine.ask(ctx, "start", j.data.job, j.app, j.in.addresses[0], j.stateDir(instance))
	return err
}

// next returns the next n blocks with random keys.
func (j *job) next(n int) (blocks []block) {
	for all := j.data.randomKeys(); len(blocks) < n; j.position++ {
		blocks = append(blocks, all[j.position%len(all)])
	}
	return blocks
}

// beforeInput returns a timestamp that is older than the next input.
func (j *job) beforeInput(block) int64 { return j.now - 1 }

// feed writes input with 20 records per millisecond of event time, and updates the expected checksum.
func (j *job) feed(ctx context.Context, tx *transaction, blocks []block) error {
	return j.in.write(ctx, tx, blocks, func(b block) int64 {
		timestamp := j.now
		j.now += int64(b.records() / 20)
		if j.data.job == windowsJob {
			b.checksum *= windowHash(timestamp)
		}
		j.checksum += b.checksum
		return timestamp
	})
}

// process writes blocks and waits until the job has committed all input.
func (j *job) process(ctx context.Context, blocks []block) error {
	if err := j.feed(ctx, nil, blocks); err != nil {
		return err
	}
	ends, err := j.in.ends(ctx)
	if err != nil {
		return err
	}
	return j.awaitCommit(ctx, ends)
}

// awaitCommit waits until the job has committed these input offsets, and with them its output.
func (j *job) awaitCommit(ctx context.Context, ends []int64) error {
	c, err := j.in.dial(ctx, 0)
	if err != nil {
		return err
	}
	request := kmsg.OffsetFetchRequest{Version: 6, Group: j.app, Topics: []kmsg.OffsetFetchRequestTopic{{Topic: j.in.name, Partitions: allPartitions}}}
	return retry(ctx, func() error {
		response, err := request.RequestWith(ctx, c)
		if err != nil {
			return err
		}
		if len(response.Topics) == 0 || len(response.Topics[0].Partitions) < partitions {
			return errors.New("the job has no committed offsets")
		}
		for _, p := range response.Topics[0].Partitions {
			if p.Offset < ends[p.Partition] {
				return fmt.Errorf("the job is at offset %d of %d in partition %d", p.Offset, ends[p.Partition], p.Partition)
			}
		}
		return nil
	}, j.engine, j.in.nodes[0])
}

var errWrongOutput = errors.New("the output does not match the input")

// check reads all committed output. Its checksum is a sum, so that order does not matter: over all records for filter
// and join, and over the last count of each key and window otherwise.
func (j *job) check(ctx context.Context) error {
	ends, err := j.out.ends(ctx)
	if err != nil {
		return err
	}
	var total atomic.Uint64
	err = parallel(ctx, partitions, func(ctx context.Context, p int) error {
		sum, counts := uint64(0), map[uint64]uint64{}
		err := j.out.read(ctx, p, 0, ends[p], func(r *record.Record) {
			switch window := len(r.Key) - 8; {
			case j.data.job == countJob && len(r.Value) == 8:
				counts[hash(r.Key)] = binary.BigEndian.Uint64(r.Value)
			case j.data.job == windowsJob && len(r.Value) == 8 && window > 0:
				start := int64(binary.BigEndian.Uint64(r.Key[window:]))
				counts[hash(r.Key[:window])*windowHash(start)] = binary.BigEndian.Uint64(r.Value)
			default:
				sum += hash(r.Key) * hash(r.Value)
			}
		})
		for key, count := range counts {
			if count > j.restored {
				sum += key * (count - j.restored)
			}
		}
		total.Add(sum)
		return err
	})
	if err == nil && total.Load() != j.checksum {
		return errWrongOutput
	}
	return err
}
