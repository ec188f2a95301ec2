package peers

import (
	"context"
	"math/rand/v2"
	"time"
)

// maxBacklog limits the compressed bytes of a backlog, so that a very fast job does not fill the disk.
const maxBacklog = 4e9

// backlog returns a workload in which a job processes input as fast as it can.
func backlog(name string) func(context.Context, *trial) error { return backlogOfVariant(name, "") }

func backlogOfVariant(name, variant string) func(context.Context, *trial) error {
	return func(ctx context.Context, t *trial) error {
		j, err := t.startVariant(ctx, name, variant)
		if err != nil {
			return err
		}
		// Process one block first, so that startup doesn't use up the warm-up time.
		if _, err := j.process(ctx, j.nextBacklog(1)); err != nil {
			return err
		}
		backlogs := j.measureBacklogs(float64(10 * partitions * t.batchRecords))
		if name != joinJob { // don't keep a join running: its compactions would disturb other systems' samples
			t.nextSample = func(ctx context.Context) error { return t.recordWarm(ctx, j.engine, backlogs) }
		}
		return t.warmAndRecord(ctx, j.engine, backlogs)
	}
}

// measureBacklogs returns a [measure] that sizes each backlog to last for the requested duration, based on the
// previous sample's rate. rate is the initial estimate, in records per second.
func (j *job) measureBacklogs(rate float64) measure {
	return func(ctx context.Context, d time.Duration) (sample, error) {
		blocks := min(int(rate*d.Seconds())/j.data.records+1, maxBacklog/j.data.bytes)
		s, err := j.process(ctx, j.nextBacklog(blocks))
		// Waiting for the last commit is a fixed cost, so leave it out of the rate.
		rate = float64(blocks*j.data.records) / max(s.Seconds-commitInterval.Seconds()/2, s.Seconds/2)
		return s, err
	}
}

// nextBacklog returns the input for the next n blocks, or n rounds for Nexmark.
func (j *job) nextBacklog(n int) []input {
	if isNexmark(j.name) {
		return j.nextRounds(n)
	}
	return j.inputs(j.next(n))
}

// next returns the next n blocks.
func (j *job) next(n int) (blocks []*block) {
	all := j.data.blocks
	random := rand.New(rand.NewPCG(1, uint64(j.position)))
	for ; len(blocks) < n; j.position++ {
		i := j.position % len(all)
		if j.name == profilesJob { // every key has the same chance, however recently it was used
			i = random.IntN(len(all))
		}
		blocks = append(blocks, all[i])
	}
	return blocks
}

// inputs assigns event times to blocks, and registers them with the checker.
func (j *job) inputs(blocks []*block) (inputs []input) {
	step := int64(100) // milliseconds per block, which gives each page 120 records per window
	if j.name == joinJob || j.name == sessionsJob {
		step = 1000 // advance time faster, so that even a slow system soon has state to expire
	}
	for _, b := range blocks {
		inputs = append(inputs, input{b, j.now})
		j.check.expect(input{b, j.now})
		j.now += step
	}
	if j.name == windowsJob || j.name == sessionsJob {
		// Flink emits a result only when its window closes, so add a much later block to close all windows.
		const distance = 2 * 60_000
		inputs = append(inputs, input{blocks[0], j.now + distance})
		j.check.ignored[minute(j.now+distance)] = true
		j.now += 2 * distance
	}
	return inputs
}

// process measures the time from when the input becomes visible until the job has committed its results. The sample's
// Low and High are the rates of the slowest and fastest quarter of the input.
func (j *job) process(ctx context.Context, inputs []input) (sample, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	tx, err := j.begin(ctx)
	if err != nil {
		return sample{}, err
	}
	if err := j.feed(ctx, tx, inputs); err != nil {
		return sample{}, err
	}
	records := countRecords(inputs)
	return j.metered(j.engine, func() (sample, float64, error) {
		start := time.Now()
		if err := tx.commit(ctx); err != nil {
			return sample{}, 0, err
		}
		var rates []float64
		from := j.fed - records
		since := start
		endQuarter := func(offsets int64, now time.Time) {
			rates = append(rates, float64(offsets-from)/now.Sub(since).Seconds())
			from, since = offsets, now
		}
		end, err := j.await(ctx, j.patience, func(offsets int64) {
			if offsets-from >= records/4 && j.fed-offsets >= records/8 {
				endQuarter(offsets, time.Now())
			}
		})
		endQuarter(j.fed, end)
		return spread(float64(records)/end.Sub(start).Seconds(), rates, end.Sub(start)), float64(records), err
	})
}
