package stream

import (
	"context"
	"maps"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/leatlog/leat/internal/app/plan"
	"github.com/leatlog/leat/internal/kafka/client"
)

const (
	// sinkInterval is how often the sinks follow the assignment of tasks.
	sinkInterval = 100 * time.Millisecond
	// drainTimeout is how long a stopping App waits for its targets.
	drainTimeout = 5 * time.Second
)

// SinkHealth is the progress of a topology.ToSink in one partition of its topic.
type SinkHealth struct {
	Sink      string `json:"sink"`
	Partition int32  `json:"partition"`
	// Position is the next offset to write, or -1 until the target has answered.
	Position int64 `json:"position"`
	// Lag is the number of offsets that wait for the target. It is measured every second.
	Lag int64 `json:"lag"`
	// Failure is the last failure if the sink has not recovered, or nil.
	Failure *FailureHealth `json:"failure,omitempty"`
}

// sinks writes the topics of topology.ToSink to their targets. They need no group of their own, because each partition
// belongs to the process that has the task with the same number.
type sinks struct {
	all []*sinkTopic // set before they run

	mu      sync.Mutex
	writers map[client.Partition]*sinkWriter
}

// sinkTopic is a topic with a target.
type sinkTopic struct {
	plan.Sink
	sub     int            // the sub-topology that writes the topic
	letters *client.Writer // nil without a dead-letter topic
}

func (a *App) openSinks() (err error) {
	for _, sub := range a.plan.SubTopologies {
		for _, s := range sub.Sinks {
			if s.Target == nil {
				continue
			}
			a.closers = append(a.closers, s.Target.Close)
			t := &sinkTopic{Sink: s, sub: sub.ID}
			if s.Target.DeadLetter != "" {
				if t.letters, err = a.client.NewWriter(s.Target.DeadLetter, a.cfg.codec()); err != nil {
					return err
				}
				a.atEnd(t.letters.Close)
			}
			a.sinks.all = append(a.sinks.all, t)
		}
	}
	return nil
}

// startSinks runs the sinks. Call stop after the last commit of the workers, while the process is still in the group.
func (a *App) startSinks() (stop func()) {
	if len(a.sinks.all) == 0 {
		return func() {}
	}
	ctx, cancel := context.WithCancel(context.Background())
	var wait sync.WaitGroup
	wait.Go(func() {
		for pauseFor(ctx, sinkInterval) {
			a.assignSinks(a.ownedSinks())
		}
	})
	wait.Go(func() {
		for pauseFor(ctx, sinkCheckInterval) {
			_ = a.measureSinks(ctx) // the client logs outages
		}
	})
	return func() {
		cancel()
		wait.Wait()
		a.assignSinks(a.ownedSinks())
		a.drainSinks()
		a.assignSinks(nil)
	}
}

// ownedSinks returns the partitions that this process has to write to their targets.
func (a *App) ownedSinks() map[client.Partition]*sinkTopic {
	a.mu.Lock()
	defer a.mu.Unlock()
	owned := make(map[client.Partition]*sinkTopic)
	for _, t := range a.sinks.all {
		name, tasks := t.FullName(a.cfg.AppID), a.taskCount(t.sub)
		for p := range a.layout.Load().Partitions[name] {
			if _, ok := a.owned[plan.TaskID{SubTopology: t.sub, Partition: p % tasks}]; ok {
				owned[client.Partition{Topic: name, Partition: p}] = t
			}
		}
	}
	return owned
}

// assignSinks starts the writers of these partitions and stops all others.
func (a *App) assignSinks(owned map[client.Partition]*sinkTopic) {
	writers := make(map[client.Partition]*sinkWriter)
	for p, w := range a.sinks.running() {
		if owned[p] == nil {
			w.stop()
			a.metrics.sinkLag.DeleteLabelValues(w.Operator, strconv.Itoa(int(p.Partition)))
			continue
		}
		writers[p] = w
	}
	for p, t := range owned {
		if writers[p] == nil {
			writers[p] = startSinkWriter(a, t, p)
		}
		a.metrics.sinkLag.WithLabelValues(t.Operator, strconv.Itoa(int(p.Partition))).Set(float64(writers[p].health().Lag))
	}
	a.sinks.mu.Lock()
	defer a.sinks.mu.Unlock()
	a.sinks.writers = writers
}

// measureSinks looks up the ends of the partitions. The fetcher does not know them while a target is down.
func (a *App) measureSinks(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, endsTimeout)
	defer cancel()
	writers := a.sinks.running()
	ends, err := a.client.ListOffsets(ctx, slices.Collect(maps.Keys(writers)), client.LatestOffset, false)
	for p, end := range ends {
		writers[p].end.Store(end)
	}
	return err
}

// drainSinks waits until the targets that work have all records, and stops the writers.
func (a *App) drainSinks() {
	ctx, cancel := context.WithTimeout(context.Background(), min(drainTimeout, a.cfg.StopTimeout))
	defer cancel()
	err := a.measureSinks(ctx)
	for _, w := range a.sinks.running() {
		h := w.health()
		for h.Lag > 0 && h.Failure == nil && pauseFor(ctx, 10*time.Millisecond) {
			h = w.health()
		}
		w.stop()
		if h = w.health(); h.Position > w.committed {
			_ = w.commit(ctx) // only tools read it
		}
		if h.Lag > 0 || err != nil {
			w.log.Warn().Err(err).Int64("lag", h.Lag).Msg("the sink has not caught up; its records wait for another process or the next start")
		}
	}
}

// running returns the current writers. The map does not change.
func (s *sinks) running() map[client.Partition]*sinkWriter {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.writers
}

func (s *sinks) health() (list []SinkHealth) {
	writers := s.running()
	for _, p := range slices.SortedFunc(maps.Keys(writers), client.Partition.Compare) {
		list = append(list, writers[p].health())
	}
	return list
}
