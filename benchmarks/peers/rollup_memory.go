package peers

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/klauspost/compress/snappy"

	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/rollup"
	"github.com/leatlog/leat/topology/serde"
)

// sustainedRounds is the number of scrapes in the "rollup-memory" workloads. They cover eleven minutes, in which a rollup
// replaces its snapshots, and receives each series' labels again.
const sustainedRounds = 45

// defaultRules sets nothing that has a default, except for the address.
const defaultRules = `receive: {listen: %q}
rules: [{name: r, match: http_requests_total, by: [job, path, status], every: 1m, outputs: [%s, count]}]
send: {topic: true}`

// interval is a range of whole numbers that includes from, but not to.
type interval struct{ from, to int }

func (i interval) pick(random *rand.Rand) float64 { return float64(i.from + random.IntN(i.to-i.from)) }

// counterKind describes the counters' values before the first scrape, and their growth from one scrape to the next.
type counterKind struct{ initial, growth interval }

// A rollup can't tell a busy counter's first growth from the jump to a second sender's value, so it prepares to take that
// growth back. It trusts an old counter again at the next sample, but a new one only after minutes.
var (
	slowCounters    = counterKind{initial: interval{0, 1e6}, growth: interval{0, 100}}
	busyOldCounters = counterKind{initial: interval{1e8, 1e9}, growth: interval{1000, 2000}}
	busyNewCounters = counterKind{initial: interval{0, 1000}, growth: interval{1000, 2000}}
)

// rollupMemory is a workload that measures the peak memory per series under a steady load.
type rollupMemory struct {
	// inLeat and inVictoria name the same output in each system.
	inLeat, inVictoria string
	counters           counterKind
}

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
			growth, err := w.counters.sendSteadily(ctx, a.address, series, 18*d/sustainedRounds)
			if err == nil {
				err = a.await(ctx, series*sustainedRounds, true)
			}
			if err == nil && t.system == leat && w.inLeat == "total" {
				err = awaitTotals(ctx, addresses[1], growth)
			}
			return sample{}, float64(series * sustainedRounds), err
		})
		s.Value = s.Memory * (1 << 20) / float64(series)
		s.Seconds = time.Since(began).Seconds()
		return s, err
	})
}

// sendSteadily sends sustainedRounds scrapes of all series, and takes at least pace for each. It encodes the requests as it
// goes, because all of them together would need gigabytes. It returns how much the counters have grown since the first scrape.
func (k counterKind) sendSteadily(ctx context.Context, address string, series int, pace time.Duration) (growth float64, err error) {
	first := time.Now().Truncate(time.Minute).Add(-(sustainedRounds - 1) * scrapeInterval)
	random := rand.New(rand.NewPCG(1, 2))
	var byShard [shards][]counter
	for i := range series {
		byShard[i%shards] = append(byShard[i%shards], counter{number: i, value: k.initial.pick(random)})
	}
	var encoders [shards]remoteWriteEncoder
	var firstSum float64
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
					counters[i].value += k.growth.pick(random)
				}
				if err := postSamples(ctx, address, encoders[shard].encode(counters, at)); err != nil {
					return err
				}
			}
			return nil
		})
		if err != nil {
			return 0, err
		}
		if round == 0 {
			firstSum = sumOfCounters(byShard)
		}
	}
	return sumOfCounters(byShard) - firstSum, nil
}

func sumOfCounters(byShard [shards][]counter) (sum float64) {
	for _, counters := range byShard {
		for i := range counters {
			sum += counters[i].value
		}
	}
	return sum
}

// awaitTotals reads committed results until the groups' latest totals add up to the counters' growth.
func awaitTotals(ctx context.Context, broker string, growth float64) error {
	latest := map[string]float64{}
	sum := 0.0
	results := topology.NewTopic("rollup-results", serde.String, serde.JSON[rollup.Sample]())
	for r, err := range stream.Read(ctx, stream.Config{Bootstrap: []string{broker}}, results) {
		if err != nil {
			return fmt.Errorf("the totals have reached %.0f of %.0f: %w", sum, growth, err)
		}
		if strings.Contains(r.Key, ":total1m") && !r.Value.Stale {
			sum += r.Value.Value - latest[r.Key]
			latest[r.Key] = r.Value.Value
		}
		if sum >= growth {
			break
		}
	}
	if sum != growth {
		return fmt.Errorf("the totals add up to %.0f, want %.0f", sum, growth)
	}
	return nil
}
