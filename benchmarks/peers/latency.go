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
		return t.metered(j.engine, func() (sample, float64, error) {
			s, err := j.latencies(ctx, requests, time.Millisecond, func(r *record.Record) ([]int64, bool) {
				var e event
				err := json.Unmarshal(r.Value, &e)
				return []int64{e.ID - first}, err == nil && e.User == string(r.Key)
			})
			return s, float64(len(requests)), err
		})
	}
	if _, err := m(ctx, 0); err != nil { // run once first, so that startup doesn't use up the warm-up time
		return err
	}
	return t.warmAndRecord(ctx, j.engine, m)
}

// singleEvents returns n encoded produce requests with one event each.
func (j *job) singleEvents(g *generator, n int) (requests [][]byte) {
	batch := record.NewBuilder(record.CodecNone)
	now := time.Now().UnixMilli()
	for i := range int64(n) {
		key := appendKey(nil, g.random.Int32N(100_000))
		batch.Reset()
		batch.Append(now+i, key, toJSON(g.event(key)), nil)
		requests = append(requests, encode(produceRequest(j.in[0].name, int(client.PartitionOf(key, partitions)), batch.Build(nil))))
	}
	return requests
}

// matcher returns the indexes of the requests that are first reflected in a result, or false if the result is wrong.
type matcher func(*record.Record) (requests []int64, ok bool)

// latencies sends one request per interval, without waiting for responses. It returns the median time in milliseconds
// until a read-committed consumer sees a request's result, and checks that each result arrives once.
func (j *job) latencies(ctx context.Context, requests [][]byte, interval time.Duration, match matcher) (sample, error) {
	d := time.Duration(len(requests)) * interval
	ctx, cancel := context.WithTimeout(ctx, d+j.patience)
	defer cancel()
	from, err := j.broker.client.ListOffsets(ctx, j.out.all(), client.LatestOffset, committed)
	if err != nil {
		return sample{}, err
	}
	group, ctx := errgroup.WithContext(ctx)
	start := time.Now()
	sent := make([]atomic.Int64, len(requests))
	var queued time.Duration
	group.Go(func() error {
		defer func() { queued = time.Since(start) - d }()
		return pipeline(ctx, j.broker.address, len(requests), func(i int) []byte {
			time.Sleep(time.Duration(i)*interval - time.Since(start))
			sent[i].Store(int64(time.Since(start)))
			return requests[i]
		})
	})
	latencies := make([]float64, len(requests))
	missing := len(requests)
	group.Go(func() error {
		config := client.FetcherConfig{MaxWait: 500 * time.Millisecond, ReadCommitted: true}
		return j.broker.client.Read(ctx, config, client.ResetEarliest, from, func(_ client.Partition, records *client.Records) error {
			now := time.Since(start)
			for _, r := range records.Records {
				answered, ok := match(&r)
				if !ok || slices.ContainsFunc(answered, func(i int64) bool { return i < 0 || i >= int64(len(requests)) || latencies[i] != 0 }) {
					return fmt.Errorf("%w: unexpected record %q: %q", errWrongOutput, r.Key, r.Value)
				}
				for _, i := range answered {
					latencies[i] = float64(int64(now)-sent[i].Load()) / 1e6
					missing--
				}
			}
			if missing == 0 {
				return io.EOF
			}
			return nil
		})
	})
	if err := group.Wait(); err != nil {
		return sample{}, fmt.Errorf("%d of %d results are missing: %w\n%s", missing, len(requests), err, j.engine.endOfLog())
	}
	var medians []float64
	for quarter := range slices.Chunk(latencies, len(latencies)/4+1) {
		medians = append(medians, quantile(quarter, 0.5))
	}
	s := spread(quantile(latencies, 0.5), medians, d)
	s.P99 = quantile(latencies, 0.99)
	s.queued = queued
	return s, nil
}
