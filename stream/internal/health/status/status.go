// Package status finds a stream app's processes and sends requests to their query ports. It defines the ports' JSON
// responses and their authentication. See docs/operations/console.md.
package status

import (
	"time"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/prop"
	"github.com/leatlog/leat/internal/plan/rollupinfo"
	"github.com/leatlog/leat/stream/internal/manifest"
	"github.com/leatlog/leat/stream/report"
)

// The paths of a query port.
const (
	HealthPath  = "/health"
	StatusPath  = "/status"
	SamplesPath = "/samples"
	StorePath   = "/store"
	EntityPath  = "/entity"
	SurveyPath  = "/survey"
	ResultsPath = "/results"
)

// PortHeader is a header of all JSON responses. It distinguishes query ports from other servers.
const PortHeader = "Leat-Query-Port"

// Status describes what one of an app's processes is doing. Counts are totals since the process started. Rates are
// per second, averaged over the last five seconds.
type Status struct {
	App     string `json:"app"`
	Process string `json:"process"`
	// State is a stream.State as a string.
	State  string `json:"state"`
	Paused bool   `json:"paused"`
	// Withheld reports that keys and the texts of errors are left out, see [Status.Withhold].
	Withheld      bool            `json:"withheld"`
	LastError     string          `json:"last_error,omitempty"`
	LastErrorTime time.Time       `json:"last_error_time,omitzero"`
	Problems      []Problem       `json:"problems"`
	CatchUp       *report.CatchUp `json:"catch_up,omitempty"`
	Rebuild       *report.Rebuild `json:"rebuild,omitempty"`
	// SinkLag is the number of offsets that sinks have yet to write to their targets.
	SinkLag int64 `json:"sink_lag,omitempty"`
	Graph
	Tasks []Task             `json:"tasks"`
	Plan  *manifest.Manifest `json:"plan"`
}

// Graph is a topology with statistics, for one process or for the whole app.
type Graph struct {
	Operators []Operator `json:"operators"`
	Edges     []Edge     `json:"edges"`
	Sources   []Source   `json:"sources"`
	Stores    []Store    `json:"stores"`
	// Topics lists every topic that the app reads or writes, including internal ones. DeadLetters lists the dead-letter
	// topics among them.
	Topics      []string `json:"topics"`
	DeadLetters []string `json:"dead_letter_topics"`
}

// Operator describes an operator and its statistics.
type Operator struct {
	Name            string `json:"name"`
	KindLabel       string `json:"kind"`
	prop.Properties `json:"properties,omitzero"`
	Detail          string `json:"detail,omitempty"`
	Topic           string `json:"topic,omitempty"`
	Store           string `json:"store,omitempty"`

	In      uint64  `json:"in"`
	Out     uint64  `json:"out"`
	InRate  float64 `json:"in_rate"`
	OutRate float64 `json:"out_rate"`
	// Joins is set for the join of a stream. Unmatched is the part of Out that a left or outer join has emitted without a match.
	Joins     bool   `json:"joins,omitempty"`
	Unmatched uint64 `json:"unmatched,omitempty"`
	// Expectations describes the expectations that the topology declares for the operator.
	Expectations []string `json:"expectations,omitempty"`
	// Busy is the operator's estimated processing time, in seconds per second.
	Busy float64 `json:"busy"`
	// Dropped counts records by plan.DropReason, including the late ones.
	Dropped map[string]uint64 `json:"dropped,omitempty"`
	// HotKeys are its most frequent keys, the hottest first.
	HotKeys []HotKey `json:"hot_keys,omitempty"`
	// Watermark is nil if no task has reported one.
	Watermark *Watermark `json:"watermark,omitempty"`
	// Feed is the health of the external source that writes the operator's topic, with error texts removed. It is nil
	// unless that source is running.
	Feed *report.SourceHealth `json:"feed,omitempty"`
	// Rollup describes the series of a metrics rollup, and is nil for other operators.
	Rollup *rollupinfo.Figures `json:"rollup,omitempty"`
	// Decisions count the messages of an event-sourced entity.
	Decisions []DecisionRate `json:"decisions,omitempty"`
}

// HotKey is a frequent key. Share estimates its fraction of the operator's recent input, from 0 to 1.
type HotKey struct {
	Key   string  `json:"key"`
	Share float64 `json:"share"`
}

// Edge connects two operators.
type Edge struct {
	From string `json:"from"`
	To   string `json:"to"`
	// Carries names the operator whose results flow along the edge, which is normally From. It is To for branches and
	// other side outputs, and "" if To only looks up rows in From.
	Carries string `json:"carries,omitempty"`
}

// Source is a topic that the app reads.
type Source struct {
	Operator string `json:"operator"`
	Topic    string `json:"topic"`
	Lag      int64  `json:"lag"`
}

// Store describes a store, with statistics summed over its partitions.
type Store struct {
	Name string `json:"name"`
	// Kind is a state.Kind as a string.
	Kind        string `json:"kind"`
	KeyFormat   string `json:"key_format"`
	ValueFormat string `json:"value_format"`
	Bytes       int64  `json:"bytes"`
	CacheBytes  int64  `json:"cache_bytes"`
	CacheHits   int64  `json:"cache_hits"`
	CacheMisses int64  `json:"cache_misses"`
}

// The states of a [Task].
const (
	TaskRunning    = "running"
	TaskCorrecting = "correcting"
	TaskRestoring  = "restoring"
	TaskFailing    = "failing"
	TaskStandby    = "standby"
	TaskWarmingUp  = "warming-up"
)

// Task is a task or a standby of a process.
type Task struct {
	ID    string `json:"id"`
	State string `json:"state"`
	// Lag counts offsets of the input, or of the changelogs for a standby.
	Lag          int64 `json:"lag"`
	PendingCalls int64 `json:"pending_calls"`
	// Restored and ToRestore count changelog offsets. They are equal at the end of a restore.
	Restored  int64 `json:"restored,omitempty"`
	ToRestore int64 `json:"to_restore,omitempty"`
	// Failure is the task's latest error. Attempts counts its consecutive failures.
	Failure  string `json:"failure,omitempty"`
	Attempts int    `json:"attempts,omitempty"`
}

// WithheldText replaces the text of an error for a caller that may not see records.
const WithheldText = "(not shown, because it can quote records: see the app's log, or `leat app describe`, " +
	"which needs LEAT_QUERY_TOKEN on a secured cluster)"

// hide replaces each of the texts that isn't empty.
func hide(texts ...*string) {
	for _, text := range texts {
		if *text != "" {
			*text = WithheldText
		}
	}
}

func withholdDetails(problems []Problem) {
	for i := range problems {
		hide(&problems[i].Detail)
		problems[i].Stack = ""
	}
}

// WithholdHealth removes everything from h that can show the contents of records. It replaces the structs that h points to
// instead of modifying them, because they are shared with the app.
func WithholdHealth(h *report.Health) {
	hideFailure := func(f **report.FailureHealth) {
		if *f != nil {
			*f = new(**f)
			hide(&(*f).Error)
		}
	}
	withholdDetails(h.Problems)
	if h.LastError != nil {
		h.LastError = &report.HealthError{Time: h.LastError.Time, Message: WithheldText}
	}
	for i := range h.Tasks {
		hideFailure(&h.Tasks[i].Failure)
	}
	for i := range h.Sources {
		hideFailure(&h.Sources[i].Failure)
		hide(&h.Sources[i].Warning)
	}
	for i := range h.Sinks {
		hideFailure(&h.Sinks[i].Failure)
	}
}

// Withhold removes everything that can show the contents of records.
func (s *Status) Withhold() {
	s.Withheld = true
	hide(&s.LastError)
	withholdDetails(s.Problems)
	for i := range s.Tasks {
		hide(&s.Tasks[i].Failure)
	}
	for i := range s.Operators {
		s.Operators[i].HotKeys = nil
		for j := range s.Operators[i].Decisions {
			hide(&s.Operators[i].Decisions[j].Reason)
		}
		if r := s.Operators[i].Rollup; r != nil {
			hide(&r.HeldBy)
			for j := range r.Rules {
				r.Rules[j].Labels = nil
				hide(&r.Rules[j].Doubt, &r.Rules[j].HeldBy)
			}
		}
	}
}

// Sample is a result of an operator, and the time at which the process has collected it.
type Sample struct {
	plan.Sample
	Seen time.Time `json:"seen"`
}

// Rows is a page of the rows of a store.
type Rows struct {
	Rows []Row `json:"rows"`
	// Slices is set if each row is a time slice rather than a whole window. Windows are computed by merging slices.
	Slices bool `json:"slices,omitempty"`
	// Next is the "cursor" parameter for the next page, or "" on the last page. A page can be empty even if more pages
	// follow.
	Next string `json:"next,omitempty"`
}

// Row is a row of a store as plan.Text. Times are in milliseconds since the Unix epoch.
type Row struct {
	Key string `json:"key"`
	// Value is nil for a version that removes its key.
	Value       *string `json:"value"`
	Partition   int32   `json:"partition"`
	Timestamp   *int64  `json:"timestamp_ms,omitempty"`
	WindowStart *int64  `json:"window_start_ms,omitempty"`
	WindowEnd   *int64  `json:"window_end_ms,omitempty"`
	// Version is the version of an event.
	Version int64 `json:"version,omitempty"`
}

// Error is the body of an error response.
type Error struct {
	Reason  string `json:"reason"`
	Message string `json:"message"`
}

// Error implements error.
func (e *Error) Error() string { return e.Message }
