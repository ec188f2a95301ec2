package stream

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/leatlog/leat/internal/app/assign"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/state"
)

// watchInterval is the time between two checks of the topics.
const watchInterval = 5 * time.Second

var (
	// ErrTopicDeleted means that a topic of the App was deleted. The App continues with it after it is created again.
	ErrTopicDeleted = errors.New("topic was deleted")
	// ErrPartitionsAdded means that a topic by which the state of the App is partitioned has more partitions than before. The App
	// fails, because keys are now in other partitions than their state.
	ErrPartitionsAdded = errors.New("the number of partitions of a topic has changed, but the state of the app depends on it")
)

// watched is the result of the last check of the topics.
type watched struct {
	mu      sync.Mutex
	missing map[string]int // how often in a row a topic was not there
	globals map[string]int // partitions of the topics of global tables
	// ids are those of the last check. App.ids can be newer, because a task looks up its topics when it opens. The other
	// tasks do not learn of a change from that.
	ids map[string]state.LogID
}

// deletedAfter is the number of consecutive checks after which a missing topic counts as deleted. A broker that has just
// started may not know the topic yet.
const deletedAfter = 2

// watch checks the topics until ctx ends.
func (a *App) watch(ctx context.Context) {
	// A static member that comes back gets its former assignment, without a new one for the group. No process may have noticed
	// changes of the topics in the meantime.
	mayLack := a.cfg.InstanceID != ""
	for pauseFor(ctx, a.watchInterval) {
		changed, err := a.refresh(ctx)
		if mayLack && err == nil && !changed {
			changed, mayLack = a.lacksReader(ctx), false
		}
		if err != nil {
			a.fail(err)
			return
		}
		if changed { // the group's leader deals out the new tasks
			a.mu.Lock()
			a.asked++
			a.mu.Unlock()
			a.group.Rejoin()
		}
	}
}

// lacksReader reports whether a partition has no task. The first commit of a task covers all partitions that it reads.
func (a *App) lacksReader(ctx context.Context) bool {
	layout := a.layout.Load()
	partitions := a.reads(layout, layout.Tasks...)
	committed, err := a.client.CommittedOffsets(ctx, a.cfg.AppID, partitions)
	return err == nil && slices.ContainsFunc(partitions, func(p client.Partition) bool {
		_, ok := committed[p]
		return !ok
	})
}

// refresh applies the plan to the present topics. changed reports whether the App has to read other partitions. After an error
// the App cannot continue.
//
// Processes may notice a change at different times. The first one asks for a new assignment. The leader of the group calls
// refresh before it assigns tasks, and a process that gets an unknown task calls it too (see learn).
func (a *App) refresh(ctx context.Context) (changed bool, err error) {
	used := a.usedTopics()
	topics, err := a.client.Topics(ctx, slices.Concat(used, a.plan.Globals)...)
	if err != nil {
		if ctx.Err() == nil {
			a.log.Debug().Err(err).Msg("looking for changes of topics failed; trying again")
		}
		return false, nil
	}
	w := &a.watched
	w.mu.Lock()
	defer w.mu.Unlock()
	if a.globals != nil {
		a.globals.look(topics, w.globals)
	}
	before := a.layout.Load()
	for _, name := range used {
		if n, known := before.Partitions[name]; n > 0 || !known { // it was there
			a.notePresence(name, topics[name] != nil)
		}
	}
	now := maps.Clone(before.Partitions)
	for name := range now {
		t, there := topics[name]
		if !there {
			continue // its partitions count until it is back
		}
		// A lower number comes from a broker that does not know the new partitions yet, or from a topic that was deleted
		// and created again.
		if n := int32(len(t.Partitions)); n > now[name] || !w.ids[name].Matches(state.LogID{Topic: t.ID}) {
			now[name] = n
		}
	}
	for name, t := range topics {
		if !w.ids[name].Matches(state.LogID{Topic: t.ID}) {
			a.reopen(t)
		}
		w.ids[name] = state.LogID{Topic: t.ID}
	}
	a.ids.note(topics)
	if maps.Equal(now, before.Partitions) {
		return false, nil
	}
	if store, topic, moved := before.Moved(a.plan, a.cfg.AppID, now); moved {
		return false, fmt.Errorf("topic %q had %d partitions and has %d: %w: tasks of store %q would get keys whose state is in other tasks: "+
			"start the app over with `leat app reset %s`. Or add a Repartition before the store and start again. That keeps the %d partitions of the store and its state, "+
			"but records that were processed since the change may have been counted in the wrong partition",
			topic, before.Partitions[topic], now[topic], ErrPartitionsAdded, store, a.cfg.AppID, before.Partitions[topic])
	}
	layout, err := assign.NewLayout(a.plan, a.cfg.AppID, now)
	if err != nil {
		return false, fmt.Errorf("the numbers of partitions of topics have changed: %w", err)
	}
	a.layout.Store(layout)
	for name, n := range now {
		if was := before.Partitions[name]; n != was {
			a.log.Info().Str("topic", name).Int32("before", was).Int32("partitions", n).Msg("the number of partitions of a topic has changed")
		}
	}
	for _, w := range a.workers {
		w.post(func() { w.producer.Grow(topics) })
	}
	read, _, _ := a.plan.Topics(a.cfg.AppID)
	return slices.ContainsFunc(read, func(name string) bool { return before.Partitions[name] != now[name] }), nil
}

// refreshSoon limits the duration of refresh, because all members wait for the leader of the group.
func (a *App) refreshSoon(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, endsTimeout)
	defer cancel()
	if _, err := a.refresh(ctx); err != nil {
		a.fail(err)
	}
}

// notePresence reports the deletion of a topic, and its return.
func (a *App) notePresence(topic string, there bool) {
	missing := a.watched.missing
	switch {
	case there:
		if missing[topic] >= deletedAfter {
			a.log.Info().Str("topic", topic).Msg("a deleted topic was created again")
		}
		delete(missing, topic)
	case missing[topic] < deletedAfter:
		missing[topic]++
		if missing[topic] == deletedAfter {
			err := fmt.Errorf("topic %q: %w: the app waits until it is created again", topic, ErrTopicDeleted)
			a.log.Warn().Str("topic", topic).Msg("a topic was deleted; waiting until it is created again")
			a.status.report(err)
		}
	}
}

// missingTopics returns the deleted topics in order.
func (a *App) missingTopics() []string {
	a.watched.mu.Lock()
	defer a.watched.mu.Unlock()
	var out []string
	for topic, looks := range a.watched.missing {
		if looks >= deletedAfter {
			out = append(out, topic)
		}
	}
	slices.Sort(out)
	return out
}

// pauseFor waits and reports whether ctx is still valid.
func pauseFor(ctx context.Context, d time.Duration) bool {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
		return true
	case <-ctx.Done():
		return false
	}
}
