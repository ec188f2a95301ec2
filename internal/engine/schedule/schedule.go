// Package schedule runs apps in memory under a random schedule.
//
// The results of a topology must depend only on its input. But a run on a quiet machine always takes much the same course, so
// it does not show that a join goes wrong when one task is slow, or a count when a commit falls between two records. [Run]
// therefore lets a seed decide all that a program cannot control:
//
//   - how many processes and workers there are, which tasks they have, and when tasks move or processes crash
//   - how fast each worker and each partition is, and which of them stand still for a long time
//   - how many records a fetch returns, after which record a task yields, and when a worker commits
//   - how much memory caches and sorters have
//   - when an app drains or is deployed, if the options ask for that, and for how long a rebuild runs beside it
//   - in which order asynchronous calls return
//   - when a process looks at the progress of the app, and how old that is when its tasks get it
//
// The engine is the real one, on a [memcluster.Cluster], with a simulated clock and on one goroutine. The same seed gives the
// same run.
package schedule

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/leatlog/leat/internal/engine/deploy"
	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/engine/statekey"
	"github.com/leatlog/leat/state"
	"github.com/leatlog/leat/topology/serde"
)

// Input is what producers write.
type Input struct {
	// Partitions has the numbers of partitions by topic. A topic that is missing has as many as in Records, and at least one.
	Partitions map[string]int32
	// Records has the records by topic and partition, in the order of writing. Their offsets are ignored.
	Records map[string][][]plan.Record
}

// Pace says when producers write. Global tables, and sources that are loaded first, always have all records at the start.
type Pace uint8

// The paces.
const (
	// Backlog writes all records before the apps start.
	Backlog Pace = iota
	// Live writes them while the apps run, in the order of their partition times. Those with the same time arrive together.
	Live
	// Paused is Live, but producers of some partitions stop for a while, also for longer than the idle time. So records can be
	// out of order or find their window closed.
	Paused
)

func (p Pace) String() string { return [...]string{"backlog", "live", "paused producers"}[p] }

// Options are the options of [Run].
type Options struct {
	Pace Pace
	// EventTime returns the time by which a record moves the time of its partition, or plan.NoTime. It decides when live
	// producers write the record. The default is its timestamp.
	EventTime func(topic string, r *plan.Record) int64
	// Chain has further apps that run on the same topics. See [AppID] for their ids.
	Chain []*plan.Physical
	// Calm chooses the simplest schedule: one worker with much memory, which never crashes and commits when it has nothing to do.
	Calm bool
	// NoClock keeps operators from learning that the app has caught up with the clock. Then only event time ends a wait for a row.
	NoClock bool
	// Start is the first time of the clock. The default is 2000-01-01 00:00:00 UTC.
	Start time.Time
	// Stores asks for Outcome.Stores.
	Stores bool
	// Former, unless it is nil, runs first. At some moment, a deploy replaces it by the plan of [Run].
	Former *plan.Physical
	// Drain lets the first app drain at some moment, and then start again.
	Drain bool
	// AtLeastOnce runs the apps without transactions. Output becomes visible before its commit, and a crash can interrupt a commit.
	AtLeastOnce bool
}

// AppID returns the id of an app: 0 is the plan of [Run], and 1 the first of Options.Chain.
func AppID(n int) string {
	if n == 0 {
		return "test"
	}
	return fmt.Sprint("test", n+1)
}

// Outcome is what a run has committed.
type Outcome struct {
	// Topics has the records of all topics by full name and partition. That includes those of sinks and dead letters, the
	// input, repartitions and changelogs.
	Topics map[string][][]plan.Record
	// OutOfOrder is the number of records that came after their turn, and Closed that of records that found their window
	// closed. A record that is processed again after a crash can count again.
	OutOfOrder, Closed int
	// BehindPromise is the number of records that an app has written behind the time that it had handed over, see [plan.Handover].
	BehindPromise int
	// Dropped counts each dropped record once.
	Dropped map[Drop]int
	// Warnings are those of the operators, as "operator: text".
	Warnings []string
	// Stores has the encoded rows of the key-value stores of tables, by store and key, if Options.Stores is set.
	Stores map[string]map[string][]byte
	// Deployed is the manifest after the deploy of Options.Former, or nil.
	Deployed *deploy.Manifest
	// Schedule describes the run in a sentence.
	Schedule string
}

// Drop is an operator and a reason for which it drops records.
type Drop struct {
	Operator string
	Reason   plan.DropReason
}

// Run runs a plan until it has processed the input, all partitions are idle, and nothing is left to do. It returns an error if a
// task fails, or if the apps stall or never come to rest.
func Run(p *plan.Physical, in Input, seed uint64, opts Options) (*Outcome, error) {
	partitions := map[string]int32{}
	for topic, records := range in.Records {
		partitions[topic] = int32(len(records))
	}
	maps.Copy(partitions, in.Partitions)
	w, err := NewWorld(cmp.Or(opts.Former, p), partitions, seed, opts)
	if err != nil {
		return nil, err
	}
	defer w.Close()
	w.producers = w.newProducers(p, in.Records)
	if opts.Former != nil {
		w.chooseMoments(in)
	}
	w.Start()
	for w.produce() && w.err == nil {
		w.Round()
		w.live(p, 12)
	}
	for rounds := w.random.IntN(60); rounds > 0 && !opts.Calm && w.err == nil && w.behind() != nil; rounds-- {
		w.Round()
		w.live(p, 20)
	}
	if opts.Calm {
		w.Settle(0)
	}
	w.live(p, 1)
	w.Finish()
	if opts.Stores && w.err == nil {
		w.readStores()
	}
	w.Schedule = w.describe()
	if w.err != nil {
		return nil, fmt.Errorf("%w (%s)", w.err, w.Schedule)
	}
	return &w.Outcome, nil
}

// readStores sets Outcome.Stores.
func (w *World) readStores() {
	w.Stores = map[string]map[string][]byte{}
	for _, k := range w.workers {
		if k.rebuilds {
			continue
		}
		for _, t := range k.Tasks() {
			for i, spec := range t.Sub.Stores {
				if spec.Kind != state.KeyValue || t.Sub.RowFormats[spec.Name] == nil {
					continue
				}
				if w.Stores[spec.Name] == nil {
					w.Stores[spec.Name] = map[string][]byte{}
				}
				rows := statekey.ReaderOf(statekey.NewRows(spec, serde.String, serde.String))
				w.fail(t.Stores[i].Scan(nil, nil, false, func(raw, stored []byte) bool {
					key, value, _, found, err := rows.Decode(raw, stored)
					w.fail(err)
					if found {
						w.Stores[spec.Name][key] = []byte(value)
					}
					return true
				}))
			}
		}
	}
}

func (w *World) describe() string {
	if w.opts.Calm {
		return fmt.Sprintf("%v, one worker, no crashes", w.opts.Pace)
	}
	return fmt.Sprintf("seed %d: %v, %d workers in %d processes, caches of %d bytes, %d commits, %d crashes, %d moves of tasks",
		w.seed, w.opts.Pace, len(w.workers), len(w.processes), w.CacheBytes, w.commits, w.crashes, w.moves)
}

// producer writes one partition.
type producer struct {
	topic     string
	partition int32
	records   []plan.Record
	// times has the partition time of each of the records.
	times []int64
	// pause is the number of rounds for which it writes nothing.
	pause int
}

// newProducers writes the records that are there at the start, and returns the producers of the others.
func (w *World) newProducers(last *plan.Physical, records map[string][][]plan.Record) (list []*producer) {
	for _, topic := range slices.Sorted(maps.Keys(records)) {
		for n, rest := range records[topic] {
			p := &producer{topic: topic, partition: int32(n), records: rest}
			reached := int64(plan.NoTime)
			for i := range rest {
				at := rest[i].Timestamp
				if w.opts.EventTime != nil {
					at = w.opts.EventTime(topic, &rest[i])
				}
				reached = max(reached, at)
				p.times = append(p.times, reached)
			}
			if w.opts.Pace == Backlog || loadsFirst(append([]*plan.Physical{last}, w.opts.Chain...), topic) {
				w.writeUntil(p, reached)
			}
			list = append(list, p)
		}
	}
	w.burst = 1
	for _, p := range list {
		w.burst += len(p.records)
	}
	w.burst = 2 + w.burst/pick(w.random, 3, 8, 20)
	return list
}

func loadsFirst(plans []*plan.Physical, topic string) bool {
	return slices.ContainsFunc(plans, func(p *plan.Physical) bool {
		return slices.Contains(p.Globals, topic) || slices.ContainsFunc(p.SubTopologies, func(sub plan.SubTopology) bool {
			return slices.ContainsFunc(sub.Sources, func(s plan.Source) bool { return (s.LoadFirst || s.HasSnapshot) && s.Name == topic })
		})
	})
}

func (w *World) writeUntil(p *producer, at int64) {
	for len(p.records) > 0 && p.times[0] <= at {
		w.Write(p.topic, p.partition, p.records[0])
		p.records = p.records[1:]
		p.times = p.times[1:]
	}
}

// produce writes the next few records. It returns false if none was left.
func (w *World) produce() bool {
	left := slices.DeleteFunc(slices.Clone(w.producers), func(p *producer) bool { return len(p.records) == 0 })
	if len(left) == 0 {
		return false
	}
	if w.opts.Pace == Paused && w.oneIn(4) {
		pick(w.random, left...).pause = 1 + w.random.IntN(8)
	}
	active := slices.DeleteFunc(left, func(p *producer) bool { p.pause--; return p.pause >= 0 })
	for n := w.random.IntN(w.burst); n > 0 && len(active) > 0; n-- {
		next := slices.MinFunc(active, func(a, b *producer) int { return cmp.Compare(a.times[0], b.times[0]) }).times[0]
		active = slices.DeleteFunc(active, func(p *producer) bool { w.writeUntil(p, next); return len(p.records) == 0 })
	}
	if w.oneIn(12) { // the apps catch up, so that they have to decide whether to wait
		w.Settle(0)
		if w.opts.Pace == Paused && w.oneIn(2) {
			w.Settle(w.idleTime)
		}
	}
	return true
}
