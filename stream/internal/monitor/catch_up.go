package monitor

import (
	"slices"
	"time"

	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/stream/report"
)

const (
	// A process is catching up if it has had a lag of at least catchUpLag offsets, and input older than behindAfter, for
	// behindAfter. A fast app can have a large lag between two commits, but its input is never old.
	catchUpLag = 1000
	// speedSpan is the time over which the speed is an average.
	speedSpan = 30 * time.Second
)

// catchUp estimates how far a process has got with a backlog.
type catchUp struct {
	// recent has the measurements of about the last speedSpan, oldest first. It is empty without a backlog.
	recent        []lagAt
	began, logged time.Time
	progress      report.CatchUp
}

type lagAt struct {
	at  time.Time
	lag int64
}

// observe takes a measurement of the lag, and reports whether it is time for a log line. behind says whether a task has old
// input. The lines become rarer, down to one a minute.
func (r *catchUp) observe(now time.Time, lag int64, behind bool) bool {
	if lag < catchUpLag || !behind {
		*r = catchUp{}
		return false
	}
	if r.recent == nil {
		r.began = now
		r.logged = now
	}
	for r.recent = append(r.recent, lagAt{now, lag}); len(r.recent) > 2 && now.Sub(r.recent[1].at) >= speedSpan; {
		r.recent = slices.Delete(r.recent, 0, 1)
	}
	r.progress = report.CatchUp{Total: max(r.progress.Total, lag), Left: lag}
	if first := r.recent[0]; first.lag > lag {
		r.progress.SecondsLeft = 1 + int64(now.Sub(first.at).Seconds()*float64(lag)/float64(first.lag-lag))
	}
	if now.Sub(r.logged) < min(max(behindAfter, r.logged.Sub(r.began)/2), time.Minute) {
		return false
	}
	r.logged = now
	return true
}

// current returns the progress, or nil until a backlog has lasted for behindAfter.
func (r *catchUp) current() *report.CatchUp {
	if r.logged.Equal(r.began) {
		return nil
	}
	return new(r.progress)
}

// ObserveLag takes the lag of all tasks of this process in offsets. It logs the progress with a backlog.
func (m *Monitor) ObserveLag(now time.Time, lag int64) {
	behind := slices.ContainsFunc(m.Owned(), func(id plan.TaskID) bool { return m.Task(id).behind(now) })
	m.mu.Lock()
	due := m.catchUp.observe(now, lag, behind)
	progress := m.catchUp.progress
	m.mu.Unlock()
	if due {
		m.Log.Info().Int64("lag", lag).Msg("catching up: " + progress.String())
	}
}
