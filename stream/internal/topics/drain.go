package topics

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/lifecycle/deploy"
	"github.com/leatlog/leat/internal/lifecycle/plantopic"
	"github.com/leatlog/leat/internal/pause"
)

// drainInterval is the pause between two searches for waiting records.
const drainInterval = 200 * time.Millisecond

// AwaitDrained waits until the app has finished all in-flight records, except those that are waiting for time to
// advance. It returns false if ctx ends first.
//
// A watermark could close a window right after a check, putting new results in flight. So AwaitDrained calls rest,
// which must commit and pause the tasks, and then checks again. If that check fails, it calls resume and keeps
// waiting.
func (m *Manager) AwaitDrained(ctx context.Context, rest, resume func()) bool {
	for pause.For(ctx, drainInterval) {
		waiting, horizon, drained, err := m.lookAtDrain(ctx)
		if drained {
			rest()
			if waiting, horizon, drained, err = m.lookAtDrain(ctx); !drained {
				resume()
			}
		}
		switch {
		case ctx.Err() != nil:
		case !drained:
			m.monitor.Seldom("drain", func(int) {
				line := m.log.Info().Err(err).Str("waiting", fmt.Sprint(waiting))
				if horizon > 0 {
					line.Str("input_before", plan.TimeText(horizon))
				}
				line.Msg("draining: the app is finishing its in-flight records, and reads only the input that they need")
			})
		case len(waiting) > 0:
			m.log.Warn().Str("waiting", fmt.Sprint(waiting)).Msg("the app is drained, except for records that wait for a time; the next program must keep their operators or declare them as dropped")
			return true
		default:
			m.log.Info().Msg("the app is drained")
			return true
		}
	}
	return false
}

func (m *Manager) lookAtDrain(ctx context.Context) (waiting []deploy.Place, horizon int64, drained bool, err error) {
	manifest := m.Manifest()
	read, _, _ := m.plan.Topics(m.app)
	s, err := m.cfg.Poller.Try(ctx, plantopic.Query{Ends: append(deploy.TopicsOf(manifest.Places()), read...)})
	if err != nil {
		return nil, 0, false, err
	}
	s, horizon = plantopic.InspectPlaces(ctx, m.client, s, manifest.Places()).Draining(m.plan, m.app)
	waiting, drained = s.Drained(manifest)
	return waiting, horizon, drained && ctx.Err() == nil, nil
}

// BeginDrain makes [Manager.MeasureProgress] continue as if Config.Drain were set. All tasks must already be draining.
func (m *Manager) BeginDrain() {
	m.drainBegun.Store(true)
	m.Hurry()
}

func (m *Manager) isDraining() bool { return m.cfg.Drain || m.drainBegun.Load() }

// InFlight describes the records that a drain has yet to finish.
type InFlight struct {
	// Places lists the topics and stores that hold unfinished records.
	Places []deploy.Place
	// Progress is a sum of offsets that changes when the app reads a record or finishes a call.
	Progress int64
}

// InFlight looks for records in flight, in the same way as the start of a changed program does.
func (m *Manager) InFlight(ctx context.Context) (InFlight, error) {
	places := m.Manifest().DrainablePlaces()
	s, err := m.cfg.Poller.Ends(ctx, deploy.TopicsOf(places))
	if err != nil {
		return InFlight{}, err
	}
	found := InFlight{Places: plantopic.InspectPlaces(ctx, m.client, s, places).Waiting(places)}
	for _, partitions := range s.Topics {
		for _, p := range partitions {
			found.Progress += p.Committed + max(p.Committed, p.Checkpoint.Input.ReadUntil())
		}
	}
	for _, topic := range deploy.TopicsOf(places) {
		for _, end := range s.Ends(topic) {
			found.Progress += end
		}
	}
	return found, ctx.Err()
}

// ignoresAddedPartitions reports whether the app keeps using only a topic's previous partitions. A drain does that for
// sink topics, so that no record can overtake an earlier one with the same key.
func (m *Manager) ignoresAddedPartitions(topic string) bool {
	return m.cfg.Drain && slices.Contains(m.Manifest().SinkTopics(), topic)
}

// keepSinkPartitions limits the sink topics' partition counts to those in the recorded plan.
func (m *Manager) keepSinkPartitions(ctx context.Context, counts map[string]int32) error {
	recorded, err := plantopic.ReadManifest(ctx, m.client, m.app)
	if err != nil || recorded == nil {
		return err
	}
	for _, t := range recorded.Repartitions {
		if t.Role == "sink" && counts[t.Topic] > t.Partitions {
			counts[t.Topic] = t.Partitions
		}
	}
	return nil
}
