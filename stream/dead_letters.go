package stream

import (
	"context"
	"errors"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/pause"
	"github.com/leatlog/leat/stream/internal/health/status"
	"github.com/leatlog/leat/stream/internal/lifecycle/redrive"
	"github.com/leatlog/leat/stream/report"
)

const (
	// lettersInterval is how often pending dead letters are counted.
	lettersInterval = 2 * time.Second
	// deniedInterval is the longer interval used after access is denied, because each denial adds a line to the cluster's
	// audit log.
	deniedInterval = 5 * time.Minute
)

// countDeadLetters reports pending dead letters as a problem, until ctx is done.
//
// It reads the dead-letter topics, because an in-memory count would be lost on restart and wouldn't reflect redrives.
// Only the process that owns the first task counts, so that no dead letter is reported twice.
func (a *App) countDeadLetters(ctx context.Context, p *process) {
	var counters []*redrive.Counter
	for _, topic := range status.NewGraph(a.plan, a.cfg.AppID).DeadLetters {
		counters = append(counters, &redrive.Counter{App: a.cfg.AppID, Topic: topic})
	}
	deniedAt := make([]time.Time, len(counters))
	for len(counters) > 0 && pause.For(ctx, lettersInterval) {
		responsible := a.monitor.OwnsFirstTask()
		for i, c := range counters {
			if !responsible {
				a.monitor.SetProblems(lettersIn(c))
			} else if time.Since(deniedAt[i]) >= deniedInterval && !a.updateDeadLetters(ctx, p, c) {
				deniedAt[i] = time.Now()
			}
		}
	}
}

// lettersIn names the reporter of a dead-letter topic's problem.
func lettersIn(c *redrive.Counter) string { return "dead letters in " + c.Topic }

// updateDeadLetters counts the dead letters in one topic. It returns false if access is denied.
func (a *App) updateDeadLetters(ctx context.Context, p *process, c *redrive.Counter) bool {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second) // after a timeout, the next call resumes the count
	defer cancel()
	err := c.Update(ctx, p.Client)
	switch {
	case errors.Is(err, client.ErrNotAuthorized):
		a.monitor.SetProblems(lettersIn(c), report.Problem{Kind: status.UncountedDeadLetters, Subject: c.Topic})
		return false
	case c.Waiting > 0 && !errors.Is(err, client.ErrUnknownTopic):
		a.monitor.SetProblems(lettersIn(c), report.Problem{Kind: status.DeadLetters, Subject: c.Topic, Count: c.Waiting, Detail: c.Example})
	default:
		a.monitor.SetProblems(lettersIn(c))
	}
	if err != nil {
		a.monitor.Log.Debug().Err(err).Str("topic", c.Topic).Msg("counting dead letters failed; trying again")
	}
	return true
}
