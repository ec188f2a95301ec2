package peers

import (
	"context"
	"errors"
	"math"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/leatlog/leat/internal/kafka/record"
)

// crash is a workload in which a process of the count job is killed while 5,000 records arrive per second.
// A single process restarts at once. Of two processes, the older one dies and the other takes over.
type crash struct{ processes int }

// crashingJob is a job with the processes of a crash workload.
type crashingJob struct {
	*job
	bench   *bench
	system  string
	running []*process // each with its own state directory
	victim  int
}

func (w crash) prepare(ctx context.Context, b *bench, t *trial) error {
	j, err := b.newJob(ctx, t, func() *dataset { return newDataset(countJob, 10_000, 25, 100_000) })
	if err != nil {
		return err
	}
	c := &crashingJob{job: j, bench: b, system: t.System, running: make([]*process, w.processes)}
	t.measure, t.check, t.noWarmUp = c.measure, j.check, true
	if err := c.revive(ctx); err != nil {
		return err
	}
	return j.process(ctx, j.data.allKeys())
}

// revive starts the processes that do not run.
func (c *crashingJob) revive(ctx context.Context) (err error) {
	for i, p := range c.running {
		if p != nil {
			continue
		}
		if c.engine, err = c.bench.row.start(c.bench.engineCommand(c.system)...); err != nil {
			return err
		}
		c.running[i] = c.engine
		if err := c.start(ctx, i); err != nil {
			return err
		}
	}
	return nil
}

// awaitBalance waits until each process runs its share of the tasks.
func (c *crashingJob) awaitBalance(ctx context.Context) error {
	return retry(ctx, func() error {
		for _, p := range c.running {
			if tasks, err := p.ask(ctx, "tasks"); int(tasks) != partitions/len(c.running) {
				return errors.Join(errors.New("the tasks are not balanced"), err)
			}
		}
		return nil
	}, c.running...)
}

func (c *crashingJob) measure(ctx context.Context, d time.Duration) (s sample, err error) {
	if err := c.revive(ctx); err != nil {
		return s, err
	}
	if err := c.awaitBalance(ctx); err != nil {
		return s, err
	}
	ends, err := c.out.ends(ctx)
	if err != nil {
		return s, err
	}
	// Only the watchers are interrupted: an interrupted write would leave the expected checksum unknown.
	group, failed := errgroup.WithContext(ctx)
	watching, stop := context.WithCancel(failed)
	defer stop()
	var results arrivals
	for p, end := range ends {
		group.Go(func() error {
			err := c.out.read(watching, p, end, math.MaxInt64, func(r *record.Record) { results.add(p, r.Timestamp) })
			if watching.Err() != nil {
				return nil
			}
			return err
		})
	}
	group.Go(func() (err error) {
		for tick := time.Tick(20 * time.Millisecond); err == nil && watching.Err() == nil; <-tick {
			c.now = time.Now().UnixMilli()
			err = c.feed(ctx, nil, c.next(1))
		}
		return err
	})
	group.Go(func() (err error) {
		defer stop()
		s, err = c.killOne(failed, &results, d)
		return err
	})
	if err := group.Wait(); err != nil {
		return s, err
	}
	return s, c.process(ctx, nil)
}

// killOne returns seconds. For a restart, they last from the kill until all partitions have results of later input.
// Otherwise they are the longest time in which a partition had no result.
func (c *crashingJob) killOne(ctx context.Context, results *arrivals, d time.Duration) (sample, error) {
	if err := results.awaitNew(ctx, c.engine); err != nil {
		return sample{}, err
	}
	time.Sleep(d/2 + rand.N(d)) // at any point between two commits
	results.takeLongestPause()
	killed := time.Now()
	c.running[c.victim].kill()
	c.running[c.victim] = nil
	c.victim = (c.victim + 1) % len(c.running)
	c.engine = c.running[c.victim]
	restart := c.engine == nil
	if restart {
		if err := c.revive(ctx); err != nil {
			return sample{}, err
		}
	}
	if c.system == leat {
		defer c.bench.profile(ctx, c.engine)()
	}
	err := results.awaitNew(ctx, c.engine)
	took := time.Since(killed)
	if err == nil && !restart {
		time.Sleep(d) // a second rebalance may follow
		err = results.awaitNew(ctx, c.engine)
		took = results.takeLongestPause()
	}
	_, memory := usage(c.engine)
	return sample{Value: took.Seconds(), Memory: memory}, err
}

// arrivals records when a reader of committed records gets results. It is safe for concurrent use.
type arrivals struct {
	mu           sync.Mutex
	last         [partitions]time.Time
	timestamps   [partitions]int64
	longestPause time.Duration
}

func (a *arrivals) add(partition int, timestamp int64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	now := time.Now()
	a.longestPause = max(a.longestPause, now.Sub(a.last[partition]))
	a.last[partition], a.timestamps[partition] = now, max(a.timestamps[partition], timestamp)
}

// takeLongestPause returns the longest pause that has ended since the last call.
func (a *arrivals) takeLongestPause() (pause time.Duration) {
	a.mu.Lock()
	defer a.mu.Unlock()
	pause, a.longestPause = a.longestPause, 0
	return pause
}

// awaitNew waits until every partition has a result of input that is written after the call.
func (a *arrivals) awaitNew(ctx context.Context, engine *process) error {
	now := time.Now().UnixMilli()
	return retry(ctx, func() error {
		a.mu.Lock()
		defer a.mu.Unlock()
		if slices.Min(a.timestamps[:]) <= now {
			return errors.New("a partition has no new results")
		}
		return nil
	}, engine)
}
