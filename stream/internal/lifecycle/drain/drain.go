// Package drain tells when a running app has finished the work that the next version can't take over.
package drain

import (
	"context"
	"fmt"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/pause"
	"github.com/leatlog/leat/stream/internal/engine/progress"
	"github.com/leatlog/leat/stream/internal/health/monitor"
	"github.com/leatlog/leat/stream/internal/lifecycle/plantopic"
	"github.com/leatlog/leat/stream/internal/manifest"
	"github.com/leatlog/leat/stream/internal/topics"
)

// drainInterval is the pause between two searches for waiting records.
const drainInterval = 200 * time.Millisecond

// Drain looks for an app's in-flight records, but doesn't make the tasks drain. It is safe for concurrent use.
type Drain struct {
	App     string
	Client  *client.Client
	Topics  *topics.Set
	Poller  Poller
	Monitor *monitor.Monitor
}

// Poller reads snapshots of the app's offsets. Try omits partitions without a leader.
type Poller interface {
	Try(ctx context.Context, q plantopic.Query) (*progress.Snapshot, error)
}

// AwaitDrained waits until the app has finished all in-flight records, except those that are waiting for time to
// advance. It returns false if ctx ends first.
//
// A watermark could close a window right after a check, putting new results in flight. So AwaitDrained calls rest,
// which must commit and pause the tasks, and then checks again. If that check fails, it calls resume and keeps
// waiting.
func (d *Drain) AwaitDrained(ctx context.Context, rest, resume func()) bool {
	for pause.For(ctx, drainInterval) {
		waiting, drained, err := d.lookAtDrain(ctx)
		if drained {
			rest()
			if waiting, drained, err = d.lookAtDrain(ctx); !drained {
				resume()
			}
		}
		switch {
		case ctx.Err() != nil:
		case !drained:
			d.Monitor.Seldom("drain", func(int) {
				d.Monitor.Log.Info().Err(err).Str("waiting", fmt.Sprint(waiting)).
					Msg("draining: the app is finishing its in-flight records, and reads only the input that they need")
			})
		case len(waiting) > 0:
			d.Monitor.Log.Warn().Str("waiting", fmt.Sprint(waiting)).Msg("the app is drained, except for records that wait for a time; the next program must keep their operators or declare them as dropped")
			return true
		default:
			d.Monitor.Log.Info().Msg("the app is drained")
			return true
		}
	}
	return false
}

func (d *Drain) lookAtDrain(ctx context.Context) (waiting []manifest.WaitingPlace, drained bool, err error) {
	m := d.Topics.Manifest()
	read, _, _ := d.Topics.Plan().Topics(d.App)
	s, err := d.Poller.Try(ctx, plantopic.Query{Ends: append(manifest.TopicsOf(m.WaitingPlaces()), read...)})
	if err != nil {
		return nil, false, err
	}
	s, _ = plantopic.InspectPlaces(ctx, d.Client, s, m.WaitingPlaces()).Draining(d.Topics.Plan(), d.App)
	waiting, drained = s.Drained(m)
	return waiting, drained && ctx.Err() == nil, nil
}

// InFlight describes the records that a drain has yet to finish.
type InFlight struct {
	// Places lists the topics and stores that hold unfinished records.
	Places []manifest.WaitingPlace
	// Progress is a sum of offsets that changes when the app reads a record or finishes a call.
	Progress int64
}

// InFlight looks for records in some places, in the same way as the start of a changed program does.
func (d *Drain) InFlight(ctx context.Context, places []manifest.WaitingPlace) (InFlight, error) {
	s, err := plantopic.ReadPlaces(ctx, d.Client, d.App, places)
	if err != nil {
		return InFlight{}, err
	}
	found := InFlight{Places: s.Waiting(places)}
	for _, partitions := range s.Topics {
		for _, p := range partitions {
			found.Progress += p.Committed + max(p.Committed, p.Checkpoint.Input.ReadUntil())
		}
	}
	for _, topic := range manifest.TopicsOf(places) {
		for _, end := range s.Ends(topic) {
			found.Progress += end
		}
	}
	return found, nil
}
