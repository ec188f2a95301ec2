package peers

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/klauspost/compress/snappy"
)

// sustainedRounds is the number of scrapes in the "rollup-memory" workloads. They cover eleven minutes, in which a rollup
// replaces its snapshots, and receives each series' labels again.
const sustainedRounds = 45

// defaultRules sets nothing that has a default, except for the address.
const defaultRules = `receive: {listen: %q}
rules: [{name: r, match: http_requests_total, by: [job, path, status], every: 1m, outputs: [%s, count]}]
send: {topic: true}`

// rollupMemory is a workload that measures the peak memory per series under a steady load. Its fields name the same
// output in each system.
type rollupMemory struct{ inLeat, inVictoria string }

// run spreads the scrapes over 18 times --time, which is three minutes by default.
func (w rollupMemory) run(ctx context.Context, t *trial) error {
	addresses, err := freeAddresses(4)
	if err != nil {
		return err
	}
	var a *aggregator
	if t.system == leat {
		a, err = t.startRollupWith(addresses, fmt.Sprintf(defaultRules, addresses[0], w.inLeat), "--http="+addresses[2], "--console="+addresses[3])
	} else {
		a, err = t.startVictoria(addresses, w.inVictoria)
	}
	if err != nil {
		return err
	}
	if err := retry(ctx, func() error { return postSamples(ctx, a.address, snappy.Encode(nil, nil)) }, a.process); err != nil {
		return err
	}
	series := t.keys / keysPerSeries
	return t.record(ctx, a.process, func(ctx context.Context, d time.Duration) (sample, error) {
		began := time.Now()
		s, err := t.metered(a.process, func() (sample, float64, error) {
			if err := sendSteadily(ctx, a.address, series, 18*d/sustainedRounds); err != nil {
				return sample{}, 0, err
			}
			return sample{}, float64(series * sustainedRounds), a.await(ctx, series*sustainedRounds, true)
		})
		s.Value = s.Memory * (1 << 20) / float64(series)
		s.Seconds = time.Since(began).Seconds()
		return s, err
	})
}

// sendSteadily sends sustainedRounds scrapes of all series, and takes at least pace for each. It encodes the requests as it
// goes, because all of them together would need gigabytes.
func sendSteadily(ctx context.Context, address string, series int, pace time.Duration) error {
	first := time.Now().Truncate(time.Minute).Add(-(sustainedRounds - 1) * scrapeInterval)
	random := rand.New(rand.NewPCG(1, 2))
	var byShard [shards][]counter
	for i := range series {
		byShard[i%shards] = append(byShard[i%shards], counter{number: i, value: float64(random.IntN(1e6))})
	}
	var encoders [shards]remoteWriteEncoder
	began := time.Now()
	for round := range sustainedRounds {
		at := first.Add(time.Duration(round) * scrapeInterval)
		err := parallel(ctx, shards, func(ctx context.Context, shard int) error {
			random := rand.New(rand.NewPCG(uint64(round), uint64(shard)))
			requests := slices.Collect(slices.Chunk(byShard[shard], requestSamples))
			for n, counters := range requests {
				due := time.Duration(round)*pace + time.Duration(n)*pace/time.Duration(len(requests))
				time.Sleep(due - time.Since(began))
				for i := range counters {
					counters[i].value += float64(random.IntN(100))
				}
				if err := postSamples(ctx, address, encoders[shard].encode(counters, at)); err != nil {
					return err
				}
			}
			return nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}
