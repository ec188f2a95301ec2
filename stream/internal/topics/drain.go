package topics

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/leatlog/leat/internal/app/plan"
	"github.com/leatlog/leat/internal/app/plantopic"
	"github.com/leatlog/leat/stream/internal/pause"
)

// drainInterval is the pause between two searches for waiting records.
const drainInterval = 200 * time.Millisecond

// Fetches reports whether the tasks read a source. An app that drains reads only its repartition topics.
func (m *Manager) Fetches(source string) bool { return !m.cfg.Drain || m.Internal(source) }

// AwaitDrained waits until the app has finished all records that need no further input, and reports whether that happened
// before ctx ended.
func (m *Manager) AwaitDrained(ctx context.Context) bool {
	places := m.Manifest().Places()
	for pause.For(ctx, drainInterval) {
		var waiting []plan.Place
		s, err := m.cfg.Poller.Try(ctx, plantopic.Query{Ends: plantopic.TopicsOf(places)})
		if err == nil {
			waiting, err = plantopic.WaitingIn(ctx, m.client, s, places)
		}
		switch {
		case ctx.Err() != nil:
		case err != nil || slices.ContainsFunc(waiting, plan.Place.Drains):
			m.monitor.Seldom("drain", func(int) {
				m.log.Info().Err(err).Str("waiting", fmt.Sprint(waiting)).Msg("the app reads no input and finishes the records that wait in it")
			})
		case len(waiting) > 0:
			m.log.Warn().Str("waiting", fmt.Sprint(waiting)).Msg("the app is drained, except for records that wait for a time; the next program must keep their operators")
			return true
		default:
			m.log.Info().Msg("the app is drained")
			return true
		}
	}
	return false
}
