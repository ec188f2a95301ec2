// Package topicwatch detects deleted topics, recreated topics and added partitions while an app runs.
package topicwatch

import (
	"context"
	"errors"
	"fmt"
	"hash/fnv"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/wake"
	"github.com/leatlog/leat/state"
	"github.com/leatlog/leat/stream/internal/engine/assign"
	"github.com/leatlog/leat/stream/internal/health/monitor"
	"github.com/leatlog/leat/stream/internal/lifecycle/deploy"
	"github.com/leatlog/leat/stream/internal/manifest"
	"github.com/leatlog/leat/stream/internal/topics"
)

// ErrTopicDeleted means that one of the app's topics was deleted. The app will continue once the topic is recreated.
var ErrTopicDeleted = errors.New("topic was deleted")

// Config configures a [Watcher].
type Config struct {
	App     string
	Client  *client.Client
	Monitor *monitor.Monitor
	Topics  *topics.Set
	IDs     *topics.IDs
}

// Watcher compares the app's topics with the result of its last check, and keeps their layout and IDs up to date.
// All methods except [Watcher.StartFrom] are safe for concurrent use.
type Watcher struct {
	// Checked is called after each topic check, with all topics found and those recreated since the previous check.
	// SumChanged is called when [Watcher.Sum] changes. Neither may block. Set both before calling Watch or Refresh.
	Checked    func(found map[string]*client.Topic, recreated []*client.Topic)
	SumChanged func()
	// IsReportedElsewhere, if not nil, selects the topics whose deletion the Watcher doesn't report, because creating them
	// again would be the wrong remedy. It must not block.
	IsReportedElsewhere func(topic string) bool

	cfg Config

	// mu is held while a check's result is applied, which includes calling Config.IDs and the two callbacks.
	mu      sync.Mutex
	missing map[string]int // consecutive checks in which each topic was missing
	// ids holds the topic IDs as of the last check. Config.IDs can't be used to detect changes, because an opening task
	// updates it without notifying the other tasks.
	ids map[string]state.LogID
	// sums holds a checksum of each topic's ID and partition count, and sum combines them. reported is the combined
	// checksum from the process that sends progress reports, or 0. A signal on differs triggers an immediate check.
	sums          map[string]uint64
	sum, reported atomic.Uint64
	differs       chan struct{}
}

// New returns a Watcher. It does not ask the cluster yet.
func New(cfg Config) *Watcher {
	return &Watcher{cfg: cfg, missing: make(map[string]int), sums: make(map[string]uint64), differs: make(chan struct{}, 1)}
}

// StartFrom sets the IDs with which the next check compares the topics, and takes ownership of the map. Call it before
// Watch or Refresh, and never during a check.
func (w *Watcher) StartFrom(ids map[string]state.LogID) { w.ids = ids }

// Sum returns a checksum of the topics' IDs and partition counts as of the last check.
func (w *Watcher) Sum() uint64 { return w.sum.Load() }

// note updates the checksums after a check of some topics, and reports whether one has changed.
func (w *Watcher) note(names []string, found map[string]*client.Topic) bool {
	for _, name := range names {
		h := fnv.New64a()
		if t := found[name]; t != nil {
			fmt.Fprint(h, name, t.ID, len(t.Partitions))
		}
		w.sums[name] = h.Sum64()
	}
	sum := uint64(0)
	for _, s := range w.sums {
		sum += s
	}
	return w.sum.Swap(sum) != sum
}

// Follow records the reporting process's topic checksum, and triggers a check if it differs from ours. Pass 0 if no
// reports are arriving.
func (w *Watcher) Follow(sum uint64) {
	if w.reported.Swap(sum) != sum && sum != 0 && sum != w.sum.Load() {
		w.CheckNow()
	}
}

// CheckNow triggers an immediate check of the topics.
func (w *Watcher) CheckNow() {
	wake.Up(w.differs)
}

// deletedAfter is the number of consecutive checks after which a missing topic counts as deleted. A broker that has just
// started may not know the topic yet.
const deletedAfter = 2

// Watch checks the topics at an interval until ctx ends. It calls reassign if the group has to assign new tasks. static
// reports whether this process is a static member. There are no checks unless isAdmitted returns true, because a change to the
// app may be adding partitions on purpose.
func (w *Watcher) Watch(ctx context.Context, interval time.Duration, static bool, reassign func(), isAdmitted func() bool) {
	// A restarted static member gets its previous assignment without a rebalance. Partitions that were added while it was
	// away may therefore have no task, so check for that.
	mayLack := static
	for checks := 0; ; checks++ {
		select {
		case <-ctx.Done():
			return
		case <-w.differs:
		case <-time.After(interval):
		}
		names := w.watchedTopics(checks)
		if names == nil || !isAdmitted() {
			continue
		}
		changed, err := w.refresh(ctx, names)
		if mayLack && err == nil && !changed {
			changed, mayLack = w.lacksReader(ctx), false
		}
		if err != nil {
			w.cfg.Monitor.Fail(err)
			return
		}
		if changed {
			reassign()
		}
	}
}

// watchedTopics returns the topics to include in the nth check, or nil to skip the check.
//
// Metadata responses list every partition, so two rules reduce the traffic. A process skips the check while its topic
// checksum matches the reporting process's. And a large app includes its internal topics only in every sixth check,
// because nobody is expected to change them.
func (w *Watcher) watchedTopics(n int) []string {
	const few, seldom = 256, 6
	switch reported := w.reported.Load(); {
	case n == 0, w.misses():
		return w.cfg.Topics.Names()
	case reported != 0 && reported == w.sum.Load(): // our sum is also 0 until a check has succeeded
		return nil
	case reported != 0, n%seldom == 0, len(w.cfg.Topics.Layout().Tasks) <= few:
		return w.cfg.Topics.Names()
	}
	own := w.cfg.Topics.Manifest().InternalTopics()
	return slices.DeleteFunc(w.cfg.Topics.Names(), func(name string) bool { return slices.Contains(own, name) })
}

// misses reports whether a topic was not there at the last check.
func (w *Watcher) misses() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return len(w.missing) > 0
}

// lacksReader reports whether some partition has never been assigned to a task. Such a partition has no committed
// offset, because a task's first commit covers every partition that it reads.
func (w *Watcher) lacksReader(ctx context.Context) bool {
	layout := w.cfg.Topics.Layout()
	partitions := w.cfg.Topics.Reads(layout, layout.Tasks...)
	committed, err := w.cfg.Client.CommittedSoFar(ctx, w.cfg.App, partitions)
	return err == nil && slices.ContainsFunc(partitions, func(p client.Partition) bool {
		_, ok := committed[p]
		return !ok
	})
}

// Refresh updates the layout from the cluster's current topics. changed reports whether the set of partitions to read
// has changed. Any error is fatal for the app.
//
// Processes may notice a change at different times, and the first to notice requests a rebalance. The group leader
// calls Refresh before it assigns tasks. So does any process that is assigned an unknown task.
func (w *Watcher) Refresh(ctx context.Context) (changed bool, err error) {
	return w.refresh(ctx, w.cfg.Topics.Names())
}

func (w *Watcher) refresh(ctx context.Context, used []string) (changed bool, err error) {
	topics, err := w.cfg.Client.Topics(ctx, slices.Concat(used, w.cfg.Topics.Plan().Globals)...)
	if err != nil {
		if ctx.Err() == nil {
			w.cfg.Monitor.Log.Debug().Err(err).Msg("looking for changes of topics failed; trying again")
		}
		return false, nil
	}
	var deleted []string
	defer func() { w.reportDeleted(deleted) }() // after the unlock, because Config.OnError may ask for the health
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.note(slices.Concat(used, w.cfg.Topics.Plan().Globals), topics) {
		w.SumChanged()
	}
	before := w.cfg.Topics.Layout()
	for _, name := range used {
		if n, known := before.Partitions[name]; n > 0 || !known { // the topic existed before
			if w.notePresence(name, topics[name] != nil) {
				deleted = append(deleted, name)
			}
		}
	}
	now := maps.Clone(before.Partitions)
	for name := range now {
		t, there := topics[name]
		if !there {
			continue // keep its partition count until it is recreated
		}
		if int32(len(t.Partitions)) > now[name] && w.cfg.Topics.IgnoresAddedPartitions(name) {
			continue
		}
		// Accept a lower partition count only if the topic was recreated. Otherwise it comes from a broker that doesn't know
		// the new partitions yet.
		if n := int32(len(t.Partitions)); n > now[name] || !w.ids[name].Matches(state.LogID{Topic: t.ID}) {
			now[name] = n
		}
	}
	var recreated []*client.Topic
	for name, t := range topics {
		if !w.ids[name].Matches(state.LogID{Topic: t.ID}) {
			recreated = append(recreated, t)
		}
		w.ids[name] = state.LogID{Topic: t.ID}
	}
	w.cfg.IDs.Note(topics)
	if !maps.Equal(now, before.Partitions) {
		if changed, err = w.resize(before, now); err != nil {
			return false, err
		}
	}
	w.Checked(topics, recreated)
	return changed, nil
}

// resize replaces the layout after partition counts have changed. It reports whether the set of partitions to read
// has changed.
func (w *Watcher) resize(before *assign.Layout, now map[string]int32) (bool, error) {
	if store, topic, moved := before.Moved(w.cfg.Topics.Plan(), w.cfg.App, now); moved {
		from, to := before.Partitions[topic], now[topic]
		return false, fmt.Errorf("topic %q had %d partitions and has %d: %w: tasks of store %q would get keys whose state is in other tasks: %s",
			topic, from, to, topics.ErrPartitionsAdded, store, deploy.NewMorePartitions(w.cfg.Topics.Manifest(), topic, from, to).Afterwards())
	}
	for _, t := range w.cfg.Topics.Manifest().Repartitions {
		if from, to := t.Partitions, now[t.Topic]; t.Role == manifest.Sink && from != to {
			return false, fmt.Errorf("topic %q had %d partitions and has %d: %w: later records of a key could reach the target of sink %q before "+
				"those that wait: stop all processes, run the program with --drain, and then start it again", t.Topic, from, to, topics.ErrPartitionsAdded, t.Operator)
		}
	}
	layout, err := assign.NewLayout(w.cfg.Topics.Plan(), w.cfg.App, now)
	if err != nil {
		return false, fmt.Errorf("the topics' partition counts have changed: %w", err)
	}
	w.cfg.Topics.ReplaceLayout(layout)
	for name, n := range now {
		if was := before.Partitions[name]; n != was {
			w.cfg.Monitor.Log.Info().Str("topic", name).Int32("before", was).Int32("partitions", n).Msg("the number of partitions of a topic has changed")
		}
	}
	read, _, _ := w.cfg.Topics.Plan().Topics(w.cfg.App)
	for _, name := range read {
		if !w.cfg.Topics.Internal(name) && now[name] > before.Partitions[name] {
			w.cfg.Monitor.PartitionsAdded(name)
		}
	}
	return slices.ContainsFunc(read, func(name string) bool { return before.Partitions[name] != now[name] }), nil
}

// notePresence records whether a check has found a topic, and logs a deleted topic's return.
func (w *Watcher) notePresence(topic string, there bool) (newlyDeleted bool) {
	missing := w.missing
	switch {
	case there:
		if missing[topic] >= deletedAfter {
			w.cfg.Monitor.Log.Info().Str("topic", topic).Msg("a deleted topic was created again")
		}
		delete(missing, topic)
	case w.IsReportedElsewhere != nil && w.IsReportedElsewhere(topic):
		delete(missing, topic)
	case missing[topic] < deletedAfter:
		missing[topic]++
		return missing[topic] == deletedAfter
	}
	return false
}

func (w *Watcher) reportDeleted(topics []string) {
	for _, topic := range topics {
		err := fmt.Errorf("topic %q: %w: the app waits until it is created again", topic, ErrTopicDeleted)
		w.cfg.Monitor.Log.Warn().Str("topic", topic).Msg("a topic was deleted; waiting until it is created again")
		w.cfg.Monitor.Report(err)
	}
}

// Missing returns the deleted topics in order.
func (w *Watcher) Missing() []string {
	w.mu.Lock()
	defer w.mu.Unlock()
	var out []string
	for topic, checks := range w.missing {
		if checks >= deletedAfter {
			out = append(out, topic)
		}
	}
	slices.Sort(out)
	return out
}
