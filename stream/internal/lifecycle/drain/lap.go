package drain

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/leatlog/leat/internal/pause"
	"github.com/leatlog/leat/stream/internal/engine/checkpoint"
	"github.com/leatlog/leat/stream/internal/engine/progress"
	"github.com/leatlog/leat/stream/internal/lifecycle/deploy"
	"github.com/leatlog/leat/stream/internal/lifecycle/plantopic"
)

// Lap finds out whether a running app could drain some topics, without disturbing it. The app has completed the lap when it
// has processed the records that were in those topics at the beginning. A Lap is not safe for concurrent use.
type Lap struct {
	drain  *Drain
	topics []string
	// beginning is nil until the first snapshot.
	beginning *progress.Snapshot
}

// NewLap returns a lap through those of the places that are topics. It begins with the first call of [Lap.Await].
func (d *Drain) NewLap(places []deploy.Place) *Lap {
	isStore := func(p deploy.Place) bool { return p.Store != nil }
	return &Lap{drain: d, topics: deploy.TopicsOf(slices.DeleteFunc(slices.Clone(places), isStore))}
}

// Await waits for the app to complete the lap, and returns an error if that takes longer than patience. After a
// success, the next call begins a new lap.
func (l *Lap) Await(ctx context.Context, patience time.Duration) error {
	for began := time.Now(); len(l.topics) > 0; {
		topic, err := l.unfinishedTopic(ctx)
		if err != nil {
			return err
		}
		if topic == "" {
			break
		}
		if time.Since(began) > patience || !pause.For(ctx, drainInterval) {
			return fmt.Errorf("only the previous version can process the records in topic %s, so this process will report ready when that has happened: %s",
				topic, deploy.UnstickAdvice(topic))
		}
	}
	l.beginning = nil
	return nil
}

// unfinishedTopic returns a topic in which the lap isn't complete, or "".
func (l *Lap) unfinishedTopic(ctx context.Context) (string, error) {
	cfg := l.drain.cfg
	s, err := plantopic.ReadSnapshot(ctx, cfg.Client, cfg.App, plantopic.Query{Ends: l.topics}, time.Now)
	if err != nil {
		return "", err
	}
	if l.beginning == nil {
		l.beginning = s
	}
	// If the app has left an input record to its successor, the records that wait for it move on only during a drain.
	isLeft := func(p progress.Partition) bool { return p.Checkpoint.Input.Postponed == checkpoint.UntilNextProgram }
	for _, partitions := range s.Topics {
		if slices.ContainsFunc(partitions, isLeft) {
			return "", nil
		}
	}
	s = s.Edit(l.topics, func(topic string, i int, p *progress.Partition) {
		if first := l.beginning.Topics[topic]; i < len(first) {
			p.End = first[i].End
		}
	})
	for _, topic := range l.topics {
		s, err = plantopic.Inspect(ctx, cfg.Client, s, topic)
		if err != nil || s.HasRecords(topic) {
			return topic, err
		}
	}
	return "", nil
}
