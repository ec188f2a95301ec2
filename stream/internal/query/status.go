package query

import (
	"context"
	"fmt"
	"net/http"
	"net/url"

	"github.com/leatlog/leat/stream/internal/health/status"
	"github.com/leatlog/leat/stream/report"
)

// status returns a [status.Status].
func (q *Service) status(context.Context, url.Values) (any, error) {
	h := q.cfg.Health()
	out := &status.Status{
		App: h.App, Process: q.cfg.Process(), State: h.State.String(), Paused: h.Paused, Problems: h.Problems, CatchUp: h.CatchUp, Rebuild: h.Rebuild,
		Graph: status.NewGraph(q.cfg.Plan, h.App), Tasks: taskStatus(&h), Plan: q.cfg.Topics.Manifest(),
	}
	for _, s := range h.Sources {
		s.Failure = nil // omit the error, which can quote records; it is listed under the problems
		s.Warning = ""
		if reader := out.Operator(s.Operator); reader != nil {
			reader.Feed = &s
		}
	}
	for _, s := range h.Sinks {
		out.SinkLag += s.Lag
	}
	if e := h.LastError; e != nil {
		out.LastError = shortError(e.Message)
		out.LastErrorTime = e.Time
	}
	err := q.cfg.Monitor.AddFigures(out)
	if q.withholdsRecords() {
		out.Withhold()
	}
	return out, err
}

// shortError cuts the text of an error, which can quote a large record.
func shortError(text string) string { return fmt.Sprintf("%.2000s", text) }

func taskStatus(h *report.Health) []status.Task {
	tasks := []status.Task{}
	for _, t := range h.Tasks {
		task := status.Task{ID: t.Task, State: status.TaskRunning, Lag: t.Lag}
		if t.Correcting != "" {
			task.State = status.TaskCorrecting
		}
		if !t.Running {
			task.State = status.TaskRestoring
		}
		if f := t.Failure; f != nil {
			task.State = status.TaskFailing
			task.Failure = shortError(f.Error)
			task.Attempts = f.Attempts
		}
		for _, r := range t.Restores {
			task.Restored += r.Restored
			task.ToRestore += r.Total
		}
		tasks = append(tasks, task)
	}
	for _, b := range h.Standbys {
		task := status.Task{ID: b.Task, State: status.TaskStandby, Lag: b.Lag}
		if b.WarmUp {
			task.State = status.TaskWarmingUp
		}
		tasks = append(tasks, task)
	}
	return tasks
}

// samples answers with the latest samples of an operator's results.
func (q *Service) samples(w http.ResponseWriter, r *http.Request) {
	name := r.URL.Query().Get("operator")
	if g := status.NewGraph(q.cfg.Plan, q.cfg.App); g.Operator(name) == nil {
		q.refuse(w, http.StatusNotFound, "no-operator", fmt.Sprintf("the app has no operator %q", name))
		return
	}
	q.answer(w, http.StatusOK, q.cfg.Monitor.Samples(name))
}
