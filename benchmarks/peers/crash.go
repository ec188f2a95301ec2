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

// crash is a workload in which a process of a job is killed while 5,000 records arrive per second.
// A single process restarts at once. Of two processes, the older one dies and the other takes over.
type crash struct{ processes int }

// crashingJob is a job with the processes of a crash workload.
type crashingJob struct {
	*job
	running []*process // each with its own state directory
	victim  int
}

func (w crash) run(ctx context.Context, t *trial) error {
	j, err := t.newJob(ctx, totalsJob, 25)
	if err != nil {
		return err
	}
	c := &crashingJob{job: j, running: make([]*process, w.processes)}
	// Pass no process to profile, because each is killed too soon.
	return t.record(ctx, nil, func(ctx context.Context, d time.Duration) (sample, error) {
		var pauses []float64
		start := time.Now()
		for len(pauses) == 0 || time.Since(start) < d {
			pause, err := c.measure(ctx)
			if err != nil {
				return sample{}, err
			}
			pauses = append(pauses, pause.Seconds())
		}
		s := spread(quantile(pauses, 0.5), pauses, time.Since(start))
		s.Memory = c.engine.pid().memory()
		_, err := j.await(ctx, t.patience, func(int64) {})
		return s, err
	})
}

// revive starts any processes that aren't running.
func (c *crashingJob) revive(ctx context.Context) (err error) {
	for i, p := range c.running {
		if p != nil {
			continue
		}
		c.engine, err = c.scope.start(c.engineCommand(c.system)...)
		if err != nil {
			return err
		}
		c.running[i] = c.engine
		if err := c.start(ctx, c.engine, i); err != nil {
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

func (c *crashingJob) measure(ctx context.Context) (pause time.Duration, err error) {
	if err := c.revive(ctx); err != nil {
		return 0, err
	}
	if err := c.awaitBalance(ctx); err != nil {
		return 0, err
	}
	ends, err := c.out.ends(ctx, committed)
	if err != nil {
		return 0, err
	}
	// stop must not cancel the producer, because we wouldn't know whether to expect output for an interrupted write.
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
			err = c.feed(ctx, nil, c.inputs(c.next(1)))
		}
		return err
	})
	group.Go(func() (err error) {
		defer stop()
		pause, err = c.killOne(failed, &results)
		return err
	})
	err = group.Wait()
	return pause, err
}

// killOne kills a process and measures the interruption. For a restart, that is the time until every partition has
// results for new input. For a failover, it is the longest gap in any partition's results.
func (c *crashingJob) killOne(ctx context.Context, results *arrivals) (time.Duration, error) {
	const d = 750 * time.Millisecond
	if err := results.awaitNew(ctx, c.engine); err != nil {
		return 0, err
	}
	time.Sleep(d/2 + rand.N(d)) // kill at a random point between two commits
	results.takeLongestPause()
	killed := time.Now()
	c.running[c.victim].kill()
	c.running[c.victim] = nil
	c.victim = (c.victim + 1) % len(c.running)
	c.engine = c.running[c.victim]
	restart := c.engine == nil
	if restart {
		if err := c.revive(ctx); err != nil {
			return 0, err
		}
	}
	err := results.awaitNew(ctx, c.engine)
	took := time.Since(killed)
	if err == nil && !restart {
		time.Sleep(d) // keep measuring, in case a second rebalance causes another pause
		err = results.awaitNew(ctx, c.engine)
		took = results.takeLongestPause()
	}
	return took, err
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
	a.last[partition] = now
	a.timestamps[partition] = max(a.timestamps[partition], timestamp)
}

// takeLongestPause returns the longest pause that has ended since the last call.
func (a *arrivals) takeLongestPause() (pause time.Duration) {
	a.mu.Lock()
	defer a.mu.Unlock()
	pause = a.longestPause
	a.longestPause = 0
	return pause
}

// awaitNew waits until every partition has produced a result for input written after this call.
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
