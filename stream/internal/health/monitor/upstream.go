package monitor

import (
	"fmt"
	"slices"
	"time"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/engine/progress"
	"github.com/leatlog/leat/stream/internal/health/status"
)

// The reporters of upstream apps. See [unreadableBatches] for their names.
const upstreamApps, upstreamAppsAtEnd = "upstream apps", "upstream apps at the end of the input"

// longUpstreamWait is how far an upstream app must lag to explain why this app's input stands still. A healthy app may always lag by
// less, which must not hide a stuck input.
const longUpstreamWait = 30 * time.Second

// SetUpstream replaces what is known about the upstream apps for which the tasks wait.
func (m *Monitor) SetUpstream(s progress.UpstreamStatus) {
	m.reportUpstream(upstreamApps, s)
	m.mu.Lock()
	defer m.mu.Unlock()
	m.awaitsUpstream = slices.ContainsFunc(s.Waits, func(w progress.UpstreamWait) bool {
		return !w.GivenUp && time.Since(time.UnixMilli(w.Since)) >= longUpstreamWait
	})
}

// SetUpstreamAtEnd is like [Monitor.SetUpstream], for the apps for which the end of the input waits. It also logs the wait, because
// nobody watches the health of a batch job.
func (m *Monitor) SetUpstreamAtEnd(s progress.UpstreamStatus) {
	m.reportUpstream(upstreamAppsAtEnd, s)
	for _, w := range s.Waits {
		if !w.GivenUp {
			m.Seldom("end waits for "+w.App, func(int) {
				m.Log.Warn().Str("upstream", w.App).Str("detail", describeWait(w)).Msg("the end of the input waits for an upstream app")
			})
		}
	}
}

// UpstreamFailed logs that the process couldn't look at its upstream apps.
func (m *Monitor) UpstreamFailed(err error) {
	m.Seldom("upstream", func(int) { m.Log.Info().Err(err).Msg("looking at the upstream apps failed; trying again") })
}

func (m *Monitor) reportUpstream(reporter string, s progress.UpstreamStatus) {
	var problems []status.Problem
	for _, w := range s.Waits {
		kind := status.AwaitedUpstream
		if w.GivenUp {
			kind = status.StalledUpstream
		} else if w.Overdue {
			kind = status.LaggingUpstream
		}
		problems = append(problems, status.Problem{Kind: kind, Subject: w.App, Detail: describeWait(w)})
	}
	for _, missing := range s.Missing {
		problems = append(problems, status.Problem{Kind: status.HiddenUpstream, Subject: missing.Topic, Detail: missing.String()})
	}
	if s.Unknown != "" {
		problems = append(problems, status.Problem{Kind: status.UnknownUpstream, Detail: s.Unknown})
	}
	m.mu.RLock()
	fresh := slices.DeleteFunc(slices.Clone(problems), m.isReported)
	m.mu.RUnlock()
	m.SetProblems(reporter, problems...)
	for _, p := range fresh {
		switch {
		case m.IsSilenced(p):
		case p.Kind == status.StalledUpstream:
			m.Log.Error().Str("upstream", p.Subject).Str("detail", p.Detail).Msg("continuing without an upstream app that makes no progress, so results may lack its records")
		case p.Kind == status.LaggingUpstream:
			m.Log.Warn().Str("upstream", p.Subject).Str("detail", p.Detail).Msg("results are delayed, because an upstream app is far behind")
		case p.Kind == status.UnknownUpstream:
			m.Log.Warn().Str("detail", p.Detail).Msg("the app doesn't know yet which other apps write its inputs")
		case p.Kind == status.HiddenUpstream:
			m.Log.Warn().Str("detail", p.Detail).Msg("a permission is missing, so the app will take a stopped upstream app for a quiet one")
		}
	}
}

func describeWait(w progress.UpstreamWait) string {
	if w.Stopped {
		return fmt.Sprintf("it has unprocessed input for topic %s, but isn't running, and has made no progress since %s", w.Topic, plan.TimeText(w.ProgressAt))
	}
	return fmt.Sprintf("it has had unprocessed input for topic %s since %s, and last made progress at %s", w.Topic, plan.TimeText(w.Since), plan.TimeText(w.ProgressAt))
}
