package schedule

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/engine/progress"
	"github.com/leatlog/leat/stream/internal/engine/task"
	"github.com/leatlog/leat/stream/internal/testenv/memcluster"
)

// World is a simulated cluster and the apps running on it. [Run] drives it from start to finish, and engine tests can
// drive it step by step. After the first error (see [World.Err]), its methods do nothing.
type World struct {
	// Outcome holds the results so far.
	Outcome
	// CacheBytes and SortBytes are the memory budgets for newly opened tasks.
	CacheBytes, SortBytes int

	opts      Options
	seed      uint64
	random    *rand.Rand
	now       time.Time
	idleTime  time.Duration // the longest of any source
	apps      []*app
	processes []*process
	workers   []*Worker
	producers []*producer
	err       error
	// rebuild is the most recent rebuild, or nil. Its app isn't listed in apps.
	rebuild *rebuild
	moments deployMoments
	// missed has the targets that the stuck program leaves to the rebuild.
	missed plan.Offsets

	// settling is set while delays and faults are disabled.
	settling bool
	// Each of these events happens with probability 1/odds.
	crashOdds, commitOdds, yieldOdds int
	// chunk is the maximum number of records per fetch. burst is the maximum number of producer writes per round.
	chunk, burst int
	// A fetch from a partition returns records with probability 1/slowness.
	slowness map[client.Partition]int

	sparing task.Sparing

	commits, crashes, moves int
}

// app is a plan on the cluster.
type app struct {
	id      string
	plan    *plan.Physical
	cluster *memcluster.Cluster
	sources []plan.Source
	// leader is the process that sends reports to others.
	leader *process
	// idleTime is the longest idle timeout among the app's sources.
	idleTime time.Duration
}

// NewWorld creates the topics of a plan and of opts.Chain. External topics that are not in partitions get one partition.
func NewWorld(p *plan.Physical, partitions map[string]int32, seed uint64, opts Options) (*World, error) {
	random := rand.New(rand.NewPCG(seed, 0x5c4ed))
	w := &World{
		Outcome: Outcome{Topics: map[string][][]plan.Record{}, Dropped: map[Drop]int{}},
		opts:    opts, seed: seed, random: random, now: cmp.Or(opts.Start, time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC)),
		idleTime: progress.DefaultLimits.Idle, slowness: map[client.Partition]int{},
		CacheBytes: pick(random, 0, 300, 2000, 1<<20), SortBytes: pick(random, 0, 400, 3000),
		crashOdds: pick(random, 6, 20, math.MaxInt32), commitOdds: pick(random, 1, 2, 5), yieldOdds: pick(random, 2, 10, math.MaxInt32),
		chunk: pick(random, 1, 4, 30, 1000),
	}
	w.sparing = task.Sparing{PausePerTask: pick(random, 0, 10*time.Millisecond, 30*time.Millisecond), RecordsPerWatermark: pick(random, 0, 1, 5)}
	if opts.Calm {
		w.CacheBytes = 1 << 20
		w.SortBytes = 0
	}
	for topic, n := range partitions {
		w.Topics[topic] = make([][]plan.Record, max(1, n))
	}
	for n, p := range slices.Concat([]*plan.Physical{p}, opts.Chain) {
		cluster, err := memcluster.Launch(withRegistry(p), AppID(n), w.Topics, func(string) int32 { return 1 })
		if err != nil {
			return nil, err
		}
		if len(opts.Chain) > 0 {
			cluster.Others = func() []*memcluster.Cluster { return w.clustersExcept(n) }
		}
		w.apps = append(w.apps, w.newApp(cluster))
	}
	return w, nil
}

func withRegistry(p *plan.Physical) *plan.Physical {
	if p.Registry == nil {
		return p.Using(plan.Offline)
	}
	return p
}

func (w *World) newApp(cluster *memcluster.Cluster) *app {
	a := &app{id: cluster.Manifest.App, plan: cluster.Plan(), cluster: cluster, idleTime: progress.DefaultLimits.Idle}
	for _, sub := range a.plan.SubTopologies {
		for _, s := range sub.Sources {
			a.sources = append(a.sources, s)
			a.idleTime = max(a.idleTime, s.IdleTimeout, time.Duration(s.DisorderMS)*time.Millisecond)
		}
	}
	w.idleTime = max(w.idleTime, a.idleTime)
	return a
}

// Start starts the apps, with random numbers of processes and workers.
func (w *World) Start() {
	for _, a := range w.apps {
		w.startWithRandomWorkers(a)
	}
}

func (w *World) startWithRandomWorkers(a *app) {
	tasks := len(a.cluster.Layout().Tasks)
	workers := min(tasks, pick(w.random, 1, 2, 3, 5, tasks))
	if w.opts.Calm {
		workers = 1
	}
	w.startApp(a, min(workers, pick(w.random, 1, 1, 2, 3)), workers, w.random.Perm(tasks))
}

// Err returns the first error.
func (w *World) Err() error { return w.err }

func (w *World) fail(err error) { w.err = cmp.Or(w.err, err) }

// Close stops the apps without a commit.
func (w *World) Close() {
	for _, p := range w.processes {
		p.stop()
	}
}

// Write appends a record to a partition.
func (w *World) Write(topic string, partition int32, r plan.Record) {
	if int(partition) >= len(w.Topics[topic]) {
		w.fail(fmt.Errorf("topic %q has no partition %d", topic, partition))
		return
	}
	w.apps[0].cluster.Append(client.Partition{Topic: topic, Partition: partition}, r)
}

// Now returns the time of the simulated clock.
func (w *World) Now() time.Time { return w.now }

// Suspend advances the clock while no process runs.
func (w *World) Suspend(d time.Duration) { w.now = w.now.Add(d) }

// Step advances the clock by a second, takes one snapshot, and lets each worker run out of work once.
func (w *World) Step() {
	w.settling = true
	defer func() { w.settling = false }()
	w.now = w.now.Add(time.Second)
	for _, p := range w.processes {
		p.poll(false)
	}
	for _, k := range w.workers {
		k.drain()
	}
}

// Restart restarts all processes, and discards their uncommitted work.
func (w *World) Restart() {
	for _, p := range w.processes {
		p.workers[0].Crash()
	}
}

func pick[T any](random *rand.Rand, choices ...T) T { return choices[random.IntN(len(choices))] }

func (w *World) oneIn(n int) bool { return w.random.IntN(n) == 0 }

// Round advances the clock slightly, gives each worker a chance to run, and may inject a fault.
func (w *World) Round() {
	if w.opts.Calm {
		w.Settle(0)
		return
	}
	w.now = w.now.Add(time.Duration(w.random.IntN(120)) * time.Millisecond)
	if w.oneIn(20) && w.maySkipIdleTime() {
		w.now = w.now.Add(w.idleTime)
	}
	if len(w.workers) == 0 || w.err != nil {
		return
	}
	k := pick(w.random, w.workers...)
	switch {
	case w.oneIn(w.crashOdds):
		k.Crash()
	case w.oneIn(w.crashOdds):
		k.giveTask(pick(w.random, w.workers...))
	case w.oneIn(10):
		k.starved = w.random.IntN(30)
	}
	for range len(w.workers) + len(w.processes) {
		if n := w.random.IntN(len(w.workers) + len(w.processes)); n < len(w.workers) {
			w.workers[n].act()
		} else {
			w.processes[n-len(w.workers)].poll(w.oneIn(2))
		}
	}
}

func (w *World) maySkipIdleTime() bool {
	// Jump ahead by the idle time only if that can't change the results, or if the run expects pauses. A reader gives up
	// on an upstream app that is silent for that long, and its later records then arrive out of order. The same holds for
	// a producer whose source declares a disorder bound.
	sorts := slices.ContainsFunc(w.apps[0].sources, func(s plan.Source) bool { return s.DisorderMS > 0 })
	toleratesSilence := len(w.apps) == 1 && (!sorts || w.opts.Pace == Backlog) && w.opts.Pace != Timed
	return toleratesSilence || w.opts.Pace == Paused
}

// quietRounds is how many rounds without a commit show that nothing more will happen until the clock advances. A
// proof of order takes two snapshots. Skipping an idle partition also takes two, and can happen twice in a row.
const quietRounds = 5

// maxRounds ends a run whose tasks keep committing.
const maxRounds = 5000

// Settle runs all workers except those in stuck until they run out of work. If d is positive, it then advances the
// clock by d and runs them again.
func (w *World) Settle(d time.Duration, stuck ...*Worker) {
	w.settling = true
	defer func() { w.settling = false }()
	w.rest(stuck)
	if d > 0 {
		w.now = w.now.Add(d)
		w.rest(stuck)
	}
}

func (w *World) rest(stuck []*Worker) {
	for round, quiet := 0, 0; quiet < quietRounds && w.err == nil; round++ {
		if round == maxRounds {
			w.fail(errors.New("the tasks keep committing, although no input arrives"))
		}
		w.now = w.now.Add(progress.DefaultLimits.Order)
		for _, p := range w.processes {
			p.poll(false)
		}
		quiet++
		first := w.random.IntN(max(1, len(w.workers)))
		for i := range w.workers {
			if k := w.workers[(first+i)%len(w.workers)]; !slices.Contains(stuck, k) && k.drain() {
				quiet = 0
			}
		}
	}
}

// Finish runs the apps until all partitions are idle, and fails if records are left.
func (w *World) Finish() {
	w.settling = true
	w.rest(nil)
	for before := -1; len(w.apps) > 1 && before != w.commits && w.err == nil; { // a downstream app with a longer idle time must first receive all upstream output
		before = w.commits
		w.now = w.now.Add(w.apps[0].idleTime)
		w.rest(nil)
	}
	// An idle partition can release records that are another app's input, which restarts that app's idle time. So repeat
	// until nothing changes.
	for before, rounds := -1, 0; before != w.commits && w.err == nil; rounds++ {
		before = w.commits
		if rounds == 100 {
			w.fail(errors.New("the apps never come to rest, although all partitions have been idle"))
		}
		w.now = w.now.Add(w.idleTime)
		w.rest(nil)
	}
	w.settling = false
	if p := w.behind(); p != nil {
		w.fail(fmt.Errorf("the app has stalled: it does not process all records of partition %d of topic %q", p.Partition, p.Topic))
	}
}

// behind returns a partition with records that an app has not committed, or nil.
func (w *World) behind() *client.Partition {
	for _, a := range w.apps {
		for _, s := range a.sources {
			topic := s.FullName(a.id)
			for n, records := range w.Topics[topic] {
				if p := (client.Partition{Topic: topic, Partition: int32(n)}); a.cluster.Committed(p).Offset < int64(len(records)) {
					return new(p)
				}
			}
		}
	}
	return nil
}

var background = context.Background()
