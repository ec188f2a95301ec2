package stream

import (
	"fmt"
	"math"
	"net/http"
	"strings"
	"time"

	"github.com/leatlog/leat/internal/app/status"
)

// status answers with an status.Status.
func (s *queryServer) status(w http.ResponseWriter, _ *http.Request) {
	a := s.app
	h := a.Health()
	status := &status.Status{
		App: h.App, Process: a.currentProcess(), State: h.State.String(), Paused: h.Paused, MissingTopics: h.MissingTopics,
		Graph: status.NewGraph(a.plan, h.App), Tasks: h.taskStatus(), Plan: a.manifest(),
	}
	if e := h.LastError; e != nil {
		status.LastError, status.LastErrorTime = shortError(e.Message), e.Time
	}
	for _, sink := range h.Sinks {
		if o := status.Operator(sink.Sink); o != nil && sink.Failure != nil {
			o.Failure = shortError(sink.Failure.Error)
		}
	}
	a.flow.addTo(time.Now(), &status.Graph)
	if err := a.metrics.addTo(status); err != nil {
		s.fail(w, err)
		return
	}
	if a.cfg.withholdsRecords() {
		status.Withhold()
	}
	s.answer(w, http.StatusOK, status)
}

// shortError cuts the text of an error, which can quote a large record.
func shortError(text string) string { return fmt.Sprintf("%.2000s", text) }

func (h *Health) taskStatus() []status.Task {
	tasks := []status.Task{}
	for _, t := range h.Tasks {
		task := status.Task{ID: t.Task, State: status.TaskRunning, Lag: t.Lag}
		if !t.Running {
			task.State = status.TaskRestoring
		}
		if f := t.Failure; f != nil {
			task.State, task.Failure, task.Attempts = status.TaskFailing, shortError(f.Error), f.Attempts
		}
		for _, r := range t.Restores {
			task.Restored, task.ToRestore = task.Restored+r.Restored, task.ToRestore+r.Total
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

// withhold removes the texts of errors. It replaces them, because the App shares them.
func (h *Health) withhold() {
	hide := func(f **FailureHealth) {
		if *f != nil {
			*f = &FailureHealth{Error: status.WithheldText, Attempts: (*f).Attempts, RetryAt: (*f).RetryAt}
		}
	}
	if h.LastError != nil {
		h.LastError = &HealthError{Time: h.LastError.Time, Message: status.WithheldText}
	}
	for i := range h.Tasks {
		hide(&h.Tasks[i].Failure)
	}
	for i := range h.Sinks {
		hide(&h.Sinks[i].Failure)
	}
}

// addTo adds the figures that are metrics to a status, so that both always agree.
func (m *metrics) addTo(s *status.Status) error {
	families, err := m.registry.Gather()
	calls := map[string]int64{}
	for _, family := range families {
		name := strings.TrimPrefix(family.GetName(), metricPrefix)
		for _, metric := range family.GetMetric() {
			labels := map[string]string{}
			for _, l := range metric.GetLabel() {
				labels[l.GetName()] = l.GetValue()
			}
			value := metric.GetCounter().GetValue() + metric.GetGauge().GetValue()
			// A dead letter can name an operator that the plan does not have any more, and redrive topics are not sources.
			switch operator, source, store := s.Operator(labels["operator"]), s.Source(labels["topic"]), s.Store(labels["store"]); {
			case name == "pending_calls":
				calls[labels["task"]] = int64(value)
			case name == "dropped_records_total" && operator != nil:
				operator.Drop(labels["reason"], uint64(value))
			case name == "lag_records" && source != nil:
				source.Lag += int64(value)
			case name == "watermark_seconds" && source != nil:
				source.AddWatermark(time.UnixMilli(int64(math.Round(value * 1000))).UTC())
			case store == nil:
			case name == "store_bytes":
				store.Bytes += int64(value)
			case name == "cache_bytes":
				store.CacheBytes += int64(value)
			case name == "cache_hits_total":
				store.CacheHits += int64(value)
			case name == "cache_misses_total":
				store.CacheMisses += int64(value)
			}
		}
	}
	for i := range s.Tasks {
		s.Tasks[i].PendingCalls = calls[s.Tasks[i].ID]
	}
	return err
}

// samples answers with the latest samples of an operator's results.
func (s *queryServer) samples(w http.ResponseWriter, r *http.Request) {
	name := r.URL.Query().Get("operator")
	if g := status.NewGraph(s.app.plan, s.app.cfg.AppID); g.Operator(name) == nil {
		s.refuse(w, http.StatusNotFound, "no-operator", fmt.Sprintf("the app has no operator %q", name))
		return
	}
	s.answer(w, http.StatusOK, s.app.flow.samples(time.Now(), name))
}
