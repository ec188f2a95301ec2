package topics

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

	"github.com/leatlog/leat/internal/engine/assign"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/state"
)

var (
	// ErrTopicDeleted means that one of the app's topics was deleted. The app will continue once the topic is recreated.
	ErrTopicDeleted = errors.New("topic was deleted")
	// ErrPartitionsAdded means that partitions were added to a topic by which the app's state is partitioned. The app
	// fails, because keys would now reach tasks that don't have their state.
	ErrPartitionsAdded = errors.New("a topic's partition count has changed, but the app's state depends on it")
)

// watched is the result of the last check of the topics.
type watched struct {
	mu      sync.Mutex
	missing map[string]int // consecutive checks in which each topic was missing
	// ids holds the topic IDs as of the last check. Manager.ids can't be used to detect changes, because an opening task
	// updates it without notifying the other tasks.
	ids map[string]state.LogID
	// sums holds a checksum of each topic's ID and partition count, and sum combines them. reported is the combined
	// checksum from the process that sends progress reports, or 0. A signal on differs triggers an immediate check.
	sums          map[string]uint64
	sum, reported atomic.Uint64
	differs       chan struct{}
}

// note updates the checksums after a check of some topics, and reports whether one has changed.
func (w *watched) note(names []string, found map[string]*client.Topic) bool {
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

// follow records the reporting process's topic checksum, and triggers a check if it differs from ours. Pass 0 if no
// reports are arriving.
func (w *watched) follow(sum uint64) {
	if w.reported.Swap(sum) != sum && sum != 0 && sum != w.sum.Load() {
		w.checkNow()
	}
}

// checkNow triggers an immediate check of the topics.
func (w *watched) checkNow() {
	select {
	case w.differs <- struct{}{}:
	default:
	}
}

// deletedAfter is the number of consecutive checks after which a missing topic counts as deleted. A broker that has just
// started may not know the topic yet.
const deletedAfter = 2

// Watch checks the topics at an interval until ctx ends. It calls reassign if the group has to assign new tasks. static
// reports whether this process is a static member.
func (m *Manager) Watch(ctx context.Context, interval time.Duration, static bool, reassign func()) {
	// A restarted static member gets its previous assignment without a rebalance. Partitions that were added while it was
	// away may therefore have no task, so check for that.
	mayLack := static
	for checks := 0; ; checks++ {
		select {
		case <-ctx.Done():
			return
		case <-m.watched.differs:
		case <-time.After(interval):
		}
		names := m.watchedTopics(checks)
		if names == nil {
			continue
		}
		changed, err := m.refresh(ctx, names)
		if mayLack && err == nil && !changed {
			changed, mayLack = m.lacksReader(ctx), false
		}
		if err != nil {
			m.monitor.Fail(err)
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
func (m *Manager) watchedTopics(n int) []string {
	const few, seldom = 256, 6
	switch reported := m.watched.reported.Load(); {
	case n == 0, m.misses():
		return m.usedTopics()
	case reported == m.watched.sum.Load():
		return nil
	case reported != 0, n%seldom == 0, len(m.Layout().Tasks) <= few:
		return m.usedTopics()
	}
	own := m.Manifest().OwnTopics()
	return slices.DeleteFunc(m.usedTopics(), func(name string) bool { return slices.Contains(own, name) })
}

// misses reports whether a topic was not there at the last check.
func (m *Manager) misses() bool {
	m.watched.mu.Lock()
	defer m.watched.mu.Unlock()
	return len(m.watched.missing) > 0
}

// lacksReader reports whether some partition has never been assigned to a task. Such a partition has no committed
// offset, because a task's first commit covers every partition that it reads.
func (m *Manager) lacksReader(ctx context.Context) bool {
	layout := m.Layout()
	partitions := m.Reads(layout, layout.Tasks...)
	committed, err := m.client.CommittedSoFar(ctx, m.app, partitions)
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
func (m *Manager) Refresh(ctx context.Context) (changed bool, err error) {
	return m.refresh(ctx, m.usedTopics())
}

func (m *Manager) refresh(ctx context.Context, used []string) (changed bool, err error) {
	topics, err := m.client.Topics(ctx, slices.Concat(used, m.plan.Globals)...)
	if err != nil {
		if ctx.Err() == nil {
			m.log.Debug().Err(err).Msg("looking for changes of topics failed; trying again")
		}
		return false, nil
	}
	var deleted []string
	defer func() { m.reportDeleted(deleted) }() // after the unlock, because Config.OnError may ask for the health
	w := &m.watched
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.note(slices.Concat(used, m.plan.Globals), topics) {
		m.signs.give(&m.signs.committed) // so that the next report comes soon
	}
	before := m.Layout()
	for _, name := range used {
		if n, known := before.Partitions[name]; n > 0 || !known { // the topic existed before
			if m.notePresence(name, topics[name] != nil) {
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
		if int32(len(t.Partitions)) > now[name] && m.ignoresAddedPartitions(name) {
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
	m.ids.note(topics)
	if !maps.Equal(now, before.Partitions) {
		if changed, err = m.resize(before, now); err != nil {
			return false, err
		}
	}
	m.Checked(topics, recreated)
	return changed, nil
}

// resize replaces the layout after partition counts have changed. It reports whether the set of partitions to read
// has changed.
func (m *Manager) resize(before *assign.Layout, now map[string]int32) (bool, error) {
	if store, topic, moved := before.Moved(m.plan, m.app, now); moved {
		from, to := before.Partitions[topic], now[topic]
		return false, fmt.Errorf("topic %q had %d partitions and has %d: %w: tasks of store %q would get keys whose state is in other tasks: %s",
			topic, from, to, ErrPartitionsAdded, store, m.Manifest().MorePartitions(topic, from, to).Afterwards())
	}
	for _, t := range m.Manifest().Repartitions {
		if from, to := t.Partitions, now[t.Topic]; t.Role == "sink" && from != to {
			return false, fmt.Errorf("topic %q had %d partitions and has %d: %w: later records of a key could reach the target of sink %q before "+
				"those that wait: stop all processes, run the program with --drain, and then start it again", t.Topic, from, to, ErrPartitionsAdded, t.Operator)
		}
	}
	layout, err := assign.NewLayout(m.plan, m.app, now)
	if err != nil {
		return false, fmt.Errorf("the topics' partition counts have changed: %w", err)
	}
	m.layout.Store(layout)
	for name, n := range now {
		if was := before.Partitions[name]; n != was {
			m.log.Info().Str("topic", name).Int32("before", was).Int32("partitions", n).Msg("the number of partitions of a topic has changed")
		}
	}
	read, _, _ := m.plan.Topics(m.app)
	for _, name := range read {
		if !m.repartition[name] && now[name] > before.Partitions[name] {
			m.monitor.PartitionsAdded(name)
		}
	}
	return slices.ContainsFunc(read, func(name string) bool { return before.Partitions[name] != now[name] }), nil
}

// notePresence records whether a check has found a topic, and logs a deleted topic's return.
func (m *Manager) notePresence(topic string, there bool) (newlyDeleted bool) {
	missing := m.watched.missing
	switch {
	case there:
		if missing[topic] >= deletedAfter {
			m.log.Info().Str("topic", topic).Msg("a deleted topic was created again")
		}
		delete(missing, topic)
	case missing[topic] < deletedAfter:
		missing[topic]++
		return missing[topic] == deletedAfter
	}
	return false
}

func (m *Manager) reportDeleted(topics []string) {
	for _, topic := range topics {
		err := fmt.Errorf("topic %q: %w: the app waits until it is created again", topic, ErrTopicDeleted)
		m.log.Warn().Str("topic", topic).Msg("a topic was deleted; waiting until it is created again")
		m.monitor.Report(err)
	}
}

// Missing returns the deleted topics in order.
func (m *Manager) Missing() []string {
	m.watched.mu.Lock()
	defer m.watched.mu.Unlock()
	var out []string
	for topic, checks := range m.watched.missing {
		if checks >= deletedAfter {
			out = append(out, topic)
		}
	}
	slices.Sort(out)
	return out
}
