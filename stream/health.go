package stream

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/leatlog/leat/internal/app/assign"
	"github.com/leatlog/leat/internal/app/plan"
)

// Health is the health of an App in this process. The query endpoint serves it as JSON at /health.
type Health struct {
	App   string `json:"app"`
	State State  `json:"state"`
	// Paused reports whether [App.Pause] stops the tasks.
	Paused bool `json:"paused"`
	// MissingTopics are deleted topics that the App reads or writes.
	MissingTopics []string `json:"missing_topics,omitempty"`
	// Tasks are the tasks of this process, in order.
	Tasks []TaskHealth `json:"tasks"`
	// Standbys are the copies of the state of other tasks in this process, in order.
	Standbys []StandbyHealth `json:"standbys,omitempty"`
	// Sinks are the partitions that this process writes to the targets of topology.ToSink, in order.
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

// MarshalText implements [encoding.TextMarshaler] with the result of String.
func (s State) MarshalText() ([]byte, error) { return []byte(s.String()), nil }

// UnmarshalText implements [encoding.TextUnmarshaler].
func (s *State) UnmarshalText(text []byte) error {
	i := slices.Index(stateNames[:], string(text))
	if i < 0 {
		return fmt.Errorf("stream: unknown state %q: use one of %s", text, strings.Join(stateNames[:], ", "))
	}
	*s = State(i)
	return nil
}

// Health returns the current health of the App in this process.
func (a *App) Health() Health {
	h := Health{App: a.cfg.AppID, State: a.State(), Paused: a.Paused(), Tasks: []TaskHealth{}}
	a.status.mu.Lock()
	h.LastError = a.status.lastError
	a.status.mu.Unlock()
	h.MissingTopics = a.missingTopics()
	h.Sinks = a.sinks.health()
	q := a.queries.Load()
	if q == nil {
		return h
	}
	a.mu.Lock()
	owned := slices.SortedFunc(maps.Keys(a.owned), assign.CompareTasks)
	a.mu.Unlock()
	for _, id := range owned {
		h.Tasks = append(h.Tasks, q.health(id))
	}
	for _, b := range a.standbys.following() {
		b.mu.Lock()
		h.Standbys = append(h.Standbys, b.health)
		b.mu.Unlock()
	}
	return h
}

func (q *queries) health(id plan.TaskID) TaskHealth {
	q.mu.RLock()
	defer q.mu.RUnlock()
	h := TaskHealth{Task: id.String(), Failure: q.failures[id]}
	t := q.tasks[id]
	if t == nil {
		restores := q.restores[id]
		for _, store := range slices.Sorted(maps.Keys(restores)) {
			h.Restores = append(h.Restores, restores[store])
		}
		return h
	}
	h.Running, h.AsOf, h.Inputs = true, t.fresh.asOf(), t.fresh.inputs()
	for _, in := range h.Inputs {
		h.Lag += in.Lag
	}
	return h
}

// inputs returns the progress in each input.
func (f *freshness) inputs() []InputHealth {
	f.mu.Lock()
	defer f.mu.Unlock()
	var out []InputHealth
	for i := range f.sources {
		s := &f.sources[i]
		in := InputHealth{Topic: s.partition.Topic, Partition: s.partition.Partition, Committed: s.committed, End: s.committed}
		if end, _, known := f.seen(s.partition); known {
			in.End, in.Lag = end, max(0, end-s.committed)
		}
		out = append(out, in)
	}
	return out
}

// failing sets the failure of a task. nil means that it has recovered.
func (q *queries) failing(id plan.TaskID, f *FailureHealth) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if f == nil {
		delete(q.failures, id)
		return
	}
	q.failures[id] = f
}

// restoring sets the progress of the restore of a store.
func (q *queries) restoring(id plan.TaskID, h RestoreHealth) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.restores[id] == nil {
		q.restores[id] = make(map[string]RestoreHealth)
	}
	q.restores[id][h.Store] = h
}
