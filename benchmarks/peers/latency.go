package peers

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/kafka/record"
)

// latency is a workload in which 1,000 events per second pass through two repartition topics.
func latency(ctx context.Context, t *trial) error {
	j, err := t.startJob(ctx, hopsJob)
	if err != nil {
		return err
	}
	g := &generator{random: rand.New(rand.NewPCG(1, 1))}
	m := func(ctx context.Context, d time.Duration) (sample, error) {
		first := g.events
		requests := j.singleEvents(g, int(d.Milliseconds())+1)
		ctx, cancel := context.WithTimeout(ctx, d+t.patience)
		defer cancel()
		return t.metered(j.engine, func() (sample, float64, error) {
			latencies, err := j.latencies(ctx, first, requests)
			if err != nil {
				return sample{}, 0, fmt.Errorf("%w\n%s", err, j.engine.endOfLog())
			}
			var medians []float64
			for quarter := range slices.Chunk(latencies, len(latencies)/4+1) {
				medians = append(medians, quantile(quarter, 0.5))
			}
			s := spread(quantile(latencies, 0.5), medians, d)
			s.P99 = quantile(latencies, 0.99)
			return s, float64(len(requests)), nil
		})
	}
	if _, err := m(ctx, 0); err != nil { // starting is not a part of the warm-up
		return err
	}
	return t.warmAndRecord(ctx, j.engine, m)
}

// singleEvents returns n encoded produce requests with one event each.
func (j *job) singleEvents(g *generator, n int) (requests [][]byte) {
	batch, now := record.NewBuilder(record.CodecNone), time.Now().UnixMilli()
	for i := range int64(n) {
		key := appendKey(nil, g.random.Int32N(100_000))
		batch.Reset()
		batch.Append(now+i, key, toJSON(g.event(key)), nil)
		requests = append(requests, encode(produceRequest(j.in[0].name, int(client.PartitionOf(key, partitions)), batch.Build(nil))))
	}
	return requests
}

// latencies sends a request each millisecond, without waiting for responses. It returns the milliseconds until a consumer
// of committed records has each event, and checks that each arrives once. first is the id of the first event.
func (j *job) latencies(ctx context.Context, first int64, requests [][]byte) ([]float64, error) {
	ends, err := j.out.ends(ctx, committed)
	if err != nil {
		return nil, err
	}
	from := map[client.Partition]int64{}
	for p, end := range ends {
		from[client.Partition{Topic: j.out.name, Partition: int32(p)}] = end
	}
	group, ctx := errgroup.WithContext(ctx)
	producer, err := dial(ctx, j.broker.address)
	if err != nil {
		return nil, err
	}
	start, sent := time.Now(), make([]atomic.Int64, len(requests))
	group.Go(func() (err error) {
		for i := 0; i < len(requests) && err == nil; i++ {
			time.Sleep(time.Duration(i)*time.Millisecond - time.Since(start))
			sent[i].Store(int64(time.Since(start)))
			err = producer.send(requests[i])
		}
		return err
	})
	group.Go(func() (err error) {
		for i := 0; i < len(requests) && err == nil; i++ {
			err = producer.readAck()
		}
		return err
	})
	latencies, missing := make([]float64, len(requests)), len(requests)
	group.Go(func() error {
		config := client.FetcherConfig{MaxWait: 500 * time.Millisecond, ReadCommitted: true}
		return j.broker.client.Read(ctx, config, client.ResetEarliest, from, func(_ client.Partition, records *client.Records) error {
			now := time.Since(start)
			for _, r := range records.Records {
				var e event
				err := json.Unmarshal(r.Value, &e)
				i := e.ID - first
				if err != nil || i < 0 || i >= int64(len(requests)) || latencies[i] != 0 || e.User != string(r.Key) {
					return fmt.Errorf("%w: unexpected record %q", errWrongOutput, r.Value)
				}
				latencies[i] = float64(int64(now)-sent[i].Load()) / 1e6
				missing--
			}
			if missing == 0 {
				return io.EOF
			}
			return nil
		})
	})
	return latencies, group.Wait()
}
