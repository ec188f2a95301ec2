package peers

import (
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"math/rand/v2"
	"strconv"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/kafka/record"
)

// catchUp returns a workload that measures how many bytes an ordered job with little memory fetches to process a
// backlog. One key has half of the records, so the other partitions run ahead in event time, and their records must
// wait.
func catchUp(factor int) func(context.Context, *trial) error {
	return func(ctx context.Context, t *trial) error {
		j, err := t.newScaleJob(ctx, orderedJob)
		if err != nil {
			return err
		}
		records, random := factor*t.records, rand.New(rand.NewPCG(1, 2))
		var checksum uint64
		err = j.fill(ctx, records, func(i int) (timestamp int64, key, value []byte) {
			key = strconv.AppendInt(nil, int64(i), 10)
			if random.IntN(2) == 0 {
				key = []byte("hot")
			}
			value = fmt.Append(nil, random.Uint64(), random.Uint64())
			checksum += hash(value)
			return j.now + 100*int64(i), key, value
		})
		if err != nil {
			return err
		}
		before := j.broker.network.traffic()
		s, err := j.drain(ctx, records, func(r *record.Record) { checksum -= hash(r.Value) })
		if err != nil {
			return err
		}
		if checksum != 0 {
			return errWrongOutput
		}
		s.Value = float64(j.broker.network.traffic().received-before.received) / 1e6
		return t.keep(s)
	}
}

// hopping returns a workload that measures the CPU time per record when each record falls into many hopping windows.
// The windows advance by one second, and each partition has one key. Extra records at the end close all windows.
func hopping(windows int) func(context.Context, *trial) error {
	return func(ctx context.Context, t *trial) error {
		j, err := t.newScaleJob(ctx, fmt.Sprint(hoppingJob, " ", windows))
		if err != nil {
			return err
		}
		const perSecond = 10 * partitions
		keys := keyForEachPartition(partitions)
		seconds := t.records / perSecond
		records := seconds * perSecond
		start := j.now / 1000 * 1000
		err = j.fill(ctx, records+partitions, func(i int) (timestamp int64, key, value []byte) {
			timestamp = start + int64(i)*1000/perSecond
			if i >= records {
				timestamp += 1000 * int64(windows)
			}
			return timestamp, keys[i%partitions], []byte("payment")
		})
		if err != nil {
			return err
		}
		var counted uint64
		s, err := j.drain(ctx, partitions*(seconds+windows-1), func(r *record.Record) { counted += binary.BigEndian.Uint64(r.Value) })
		if err != nil {
			return err
		}
		if counted != uint64(records*windows) {
			return fmt.Errorf("%w: the windows have %d records instead of %d", errWrongOutput, counted, records*windows)
		}
		s.Value = cpuOf(j.engines) * 1e6 / float64(records)
		adds, err := j.askAll(ctx, "adds")
		if err == nil {
			err = t.keep(s)
		}
		if err != nil {
			return err
		}
		t.row += "-adds"
		return t.keep(sample{Value: float64(sum(adds)) / float64(records+partitions)})
	}
}

// fill writes the input of a job that has not started yet.
func (j *job) fill(ctx context.Context, records int, next func(i int) (timestamp int64, key, value []byte)) error {
	producer, err := j.broker.client.NewProducer(ctx, client.ProducerConfig{})
	if err != nil {
		return err
	}
	defer producer.Close()
	to, err := producer.Topic(ctx, j.in[0].name)
	for i := 0; i < records && err == nil; i++ {
		timestamp, key, value := next(i)
		err = to.AppendByKey(timestamp, key, value, nil)
	}
	if err != nil {
		return err
	}
	return producer.Flush(ctx)
}

// drain starts the job and calls visit for the given number of results. The caller fills in the sample's Value.
func (j *job) drain(ctx context.Context, results int, visit func(*record.Record)) (sample, error) {
	start := time.Now()
	if err := j.startProcesses(ctx); err != nil {
		return sample{}, err
	}
	from := map[client.Partition]int64{}
	for _, p := range j.out.all() {
		from[p] = 0
	}
	return j.profiled(ctx, j.engine, func(ctx context.Context, _ time.Duration) (sample, error) {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		stuck := time.AfterFunc(j.patience, cancel)
		defer stuck.Stop()
		config := client.FetcherConfig{ReadCommitted: true}
		err := j.broker.client.Read(ctx, config, client.ResetFail, from, func(_ client.Partition, records *client.Records) error {
			for i := range records.Records {
				visit(&records.Records[i])
			}
			stuck.Reset(j.patience)
			if len(records.Records) >= results {
				return io.EOF
			}
			results -= len(records.Records)
			return nil
		})
		if err != nil {
			return sample{}, fmt.Errorf("%d results are missing: %w\n%s", results, err, j.engine.endOfLog())
		}
		return sample{Seconds: time.Since(start).Seconds(), Memory: j.engine.pid().memory()}, nil
	})
}
