package monitor

import (
	"slices"
	"time"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/report"
)

const (
	// catchUpLag is the minimum lag, in offsets, at which a process counts as catching up. Its input must also be older
	// than behindAfter, and both conditions must last that long. The age matters because a fast app can build up a large
	// lag between two commits.
	catchUpLag = 1000
	// speedSpan is the period over which the catch-up speed is averaged.
	speedSpan = 30 * time.Second
)

// catchUp estimates a process's progress through a backlog.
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

// observe records a lag measurement and reports whether a log line is due. behind says whether any task has old
// input. Log lines gradually slow down to one per minute.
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

// ObserveLag records the total lag of this process's tasks, in offsets. While there is a backlog, it logs the
// progress. A rebuild reports its own progress instead, because its lag includes records that it mustn't read yet.
func (m *Monitor) ObserveLag(now time.Time, lag int64) {
	if m.isRebuild() {
		return
	}
	behind := slices.ContainsFunc(m.Owned(), func(id plan.TaskID) bool { return m.Task(id).behind(now) })
	m.mu.Lock()
	due := m.catchUp.observe(now, lag, behind)
	progress := m.catchUp.progress
	m.mu.Unlock()
	if due {
		m.Log.Info().Int64("lag", lag).Msg("catching up: " + progress.String())
	}
}
