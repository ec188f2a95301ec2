package monitor

import (
	"maps"
	"slices"
	"time"

	"github.com/leatlog/leat/internal/app/plan"
	"github.com/leatlog/leat/internal/app/status"
)

// Health is the health of an App in this process. The query endpoint serves it as JSON at /health.
type Health struct {
	App   string `json:"app"`
	State State  `json:"state"`
	// Problems are what needs attention in this process, the most urgent first. The metric leat_stream_problem, the console
	// and the command leat show the same list. Only the process with the first task reports dead letters.
	Problems []status.Problem `json:"problems"`
	// Replay is the progress with a backlog that has lasted for some seconds, or nil.
	Replay *status.Replay `json:"replay,omitempty"`
	// Paused reports whether App.Pause stops the tasks.
	Paused bool `json:"paused"`
	// MissingTopics are deleted topics that the App reads or writes.
	MissingTopics []string `json:"missing_topics,omitempty"`
	// Tasks are the tasks of this process, in order.
	Tasks []TaskHealth `json:"tasks"`
	// Standbys are the copies of the state of other tasks in this process, in order.
	Standbys []StandbyHealth `json:"standbys,omitempty"`
	// Sinks are the partitions that this process writes to the targets of topology.Stream.ToSink, in order.
	Sinks []SinkHealth `json:"sinks,omitempty"`
	// LastError is the last error that was passed to Config.OnError, nil if there was none. The App may have recovered from it.
	LastError *HealthError `json:"last_error,omitempty"`
}

// HealthError is an error of an App.
type HealthError struct {
	Time    time.Time `json:"time"`
	Message string    `json:"message"`
}

// TaskHealth is the health of a task.
type TaskHealth struct {
	// Task is its plan.TaskID as a word, "0_1" for partition 1 of sub-topology 0.
	Task string `json:"task"`
	// Running is false until its stores are restored.
	Running bool `json:"running"`
	// AsOf is a time in the past. All input up to that time is committed. It is the zero time if the task has not caught
	// up since it was opened.
	AsOf time.Time `json:"as_of"`
	// Lag is the number of offsets that all inputs together still have.
	Lag int64 `json:"lag"`
	// Inputs are the partitions that the task reads. It is empty until the task runs.
	Inputs []InputHealth `json:"inputs,omitempty"`
	// WaitsFor is a topic that may still get earlier records, for which a join or another ordered operator waits, or "".
	WaitsFor string `json:"waits_for,omitempty"`
	// Stuck reports whether the task has been busy with one record for 30 seconds, which blocks its worker.
	Stuck bool `json:"stuck,omitempty"`
	// Failure is the last failure of a task that has not recovered, or nil.
	Failure *FailureHealth `json:"failure,omitempty"`
	// Restores are the stores that are being restored. It is empty while the task runs.
	Restores []RestoreHealth `json:"restores,omitempty"`
}

// FailureHealth describes a failure after which a task or a sink tries again.
type FailureHealth struct {
	Error string `json:"error"`
	// Attempts is the number of consecutive failures, and RetryAt the time of the next attempt.
	Attempts int       `json:"attempts"`
	RetryAt  time.Time `json:"retry_at"`
	// PausedBy is the operator or sink that keeps its record because of topology.ErrorPolicy.PauseAfter, or "".
	PausedBy string `json:"paused_by,omitempty"`
}

// InputHealth is the progress of a task in an input partition.
type InputHealth struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	// Committed is the committed offset, End the end of the partition at the last fetch, and Lag the difference.
	Committed int64 `json:"committed"`
	End       int64 `json:"end"`
	Lag       int64 `json:"lag"`
}

// RestoreHealth is the progress of the restore of a store in changelog offsets.
type RestoreHealth struct {
	Store    string `json:"store"`
	Restored int64  `json:"restored"`
	Total    int64  `json:"total"`
}

// StandbyHealth is the health of a copy of the state of a task.
type StandbyHealth struct {
	// Task is its plan.TaskID as a word.
	Task string `json:"task"`
	// WarmUp reports whether the task will move to this process when the copy has caught up.
	WarmUp bool `json:"warm_up"`
	// Following is false while the stores are being opened and after a failure.
	Following bool `json:"following"`
	// Lag is the number of offsets that all changelogs together still have.
	Lag    int64          `json:"lag"`
	Stores []StandbyStore `json:"stores,omitempty"`
}

// StandbyStore is the progress of the copy of a store in changelog offsets.
type StandbyStore struct {
	Store string `json:"store"`
	// Offset is the next offset to apply, and End the end of the changelog at the last fetch.
	Offset int64 `json:"offset"`
	End    int64 `json:"end"`
}

// SinkHealth is the progress of a topology.Stream.ToSink in one partition of its topic.
type SinkHealth struct {
	Sink      string `json:"sink"`
	Partition int32  `json:"partition"`
	// Position is the next offset to write, or -1 until the target has answered.
	Position int64 `json:"position"`
	// Lag is the number of offsets that wait for the target. It is measured every second.
	Lag int64 `json:"lag"`
	// Failure is the last failure if the sink has not recovered, or nil.
	Failure *FailureHealth `json:"failure,omitempty"`
}

// Health returns the present health.
func (m *Monitor) Health() Health {
	m.mu.RLock()
	h := Health{App: m.cfg.App, State: m.state, Replay: m.replay.current(), LastError: m.lastError, Tasks: []TaskHealth{}}
	m.mu.RUnlock()
	for _, id := range m.Owned() {
		h.Tasks = append(h.Tasks, m.taskHealth(id))
	}
	if m.cfg.AddHealth != nil {
		m.cfg.AddHealth(&h)
	}
	h.Problems = m.problems(time.Now(), &h)
	return h
}

func (m *Monitor) taskHealth(id plan.TaskID) TaskHealth {
	m.mu.RLock()
	t, r := TaskHealth{Task: id.String(), Failure: m.failures[id]}, m.running[id]
	for _, store := range slices.Sorted(maps.Keys(m.restores[id])) {
		t.Restores = append(t.Restores, m.restores[id][store])
	}
	m.mu.RUnlock()
	if r != nil {
		t.Running, t.AsOf, t.Inputs = true, r.AsOf(), r.inputs()
		t.WaitsFor, _ = r.waitsFor.Load().(string)
	}
	for _, in := range t.Inputs {
		t.Lag += in.Lag
	}
	return t
}
