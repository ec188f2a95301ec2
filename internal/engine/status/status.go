// Package status finds the processes of a stream app and asks their query ports. It defines the JSON of these ports,
// which docs/operations/console.md describes, and how callers prove that they may use them.
package status

import (
	"time"

	"github.com/leatlog/leat/internal/engine/deploy"
	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/engine/prop"
	"github.com/leatlog/leat/internal/engine/rollupinfo"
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

// Status is what one process of an app does. Counts begin with the start of the process. Rates are per second, over the last
// five seconds.
type Status struct {
	App     string `json:"app"`
	Process string `json:"process"`
	// State is the text of a stream.State.
	State  string `json:"state"`
	Paused bool   `json:"paused"`
	// Withheld reports that keys and the texts of errors are left out, see [Status.Withhold].
	Withheld      bool            `json:"withheld"`
	LastError     string          `json:"last_error,omitempty"`
	LastErrorTime time.Time       `json:"last_error_time,omitzero"`
	Problems      []Problem       `json:"problems"`
	CatchUp       *report.CatchUp `json:"catch_up,omitempty"`
	Rebuild       *report.Rebuild `json:"rebuild,omitempty"`
	// SinkLag is the number of offsets that wait for the targets of sinks.
	SinkLag int64 `json:"sink_lag,omitempty"`
	Graph
	Tasks []Task           `json:"tasks"`
	Plan  *deploy.Manifest `json:"plan"`
}

// Graph is a topology with its figures, for one process or for all.
type Graph struct {
	Operators []Operator `json:"operators"`
	Edges     []Edge     `json:"edges"`
	Sources   []Source   `json:"sources"`
	Stores    []Store    `json:"stores"`
	// Topics are all topics that the app reads or writes, with the internal ones. DeadLetters are some of them.
	Topics      []string `json:"topics"`
	DeadLetters []string `json:"dead_letter_topics"`
}

// Operator is an operator with its figures.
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
	// Expectations are those that the topology declares for it, as text.
	Expectations []string `json:"expectations,omitempty"`
	// Busy is the estimated number of seconds that it works each second.
	Busy float64 `json:"busy"`
	// Dropped counts records by plan.DropReason, including the late ones.
	Dropped map[string]uint64 `json:"dropped,omitempty"`
	// HotKeys are its most frequent keys, the hottest first.
	HotKeys []HotKey `json:"hot_keys,omitempty"`
	// Watermark is nil if no task has reported one.
	Watermark *Watermark `json:"watermark,omitempty"`
	// Feed describes the source that writes the operator's topic, without its errors. It is nil unless that source runs.
	Feed *report.SourceHealth `json:"feed,omitempty"`
	// Rollup describes the series of a metrics rollup, and is nil for other operators.
	Rollup *rollupinfo.Figures `json:"rollup,omitempty"`
	// Decisions count the messages of an event-sourced entity.
	Decisions []DecisionRate `json:"decisions,omitempty"`
}

// HotKey is a key with its estimated share, from 0 to 1, of the recent input of an operator.
type HotKey struct {
	Key   string  `json:"key"`
	Share float64 `json:"share"`
}

// Edge connects two operators.
type Edge struct {
	From string `json:"from"`
	To   string `json:"to"`
	// Carries is the operator whose results pass the edge. That is To for branches and other side outputs, and "" if To only
	// looks up rows of From.
	Carries string `json:"carries,omitempty"`
}

// Source is a topic that the app reads.
type Source struct {
	Operator string `json:"operator"`
	Topic    string `json:"topic"`
	Lag      int64  `json:"lag"`
}

// Store is a store with the figures of all its partitions.
type Store struct {
	Name string `json:"name"`
	// Kind is the text of a state.Kind.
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
	TaskRunning   = "running"
	TaskRestoring = "restoring"
	TaskFailing   = "failing"
	TaskStandby   = "standby"
	TaskWarmingUp = "warming-up"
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
	// Failure is the last of Attempts consecutive errors.
	Failure  string `json:"failure,omitempty"`
	Attempts int    `json:"attempts,omitempty"`
}

// WithheldText replaces the text of an error for a caller that may not see records.
const WithheldText = "(not shown, because errors can quote records)"

// Withhold removes everything that can show the contents of records.
func (s *Status) Withhold() {
	hide := func(text *string) {
		if *text != "" {
			*text = WithheldText
		}
	}
	s.Withheld = true
	hide(&s.LastError)
	WithholdDetails(s.Problems)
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
				hide(&r.Rules[j].Doubt)
				hide(&r.Rules[j].HeldBy)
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
	// Slices is set if the rows are not windows, but the slices of time from which these are merged.
	Slices bool `json:"slices,omitempty"`
	// Next is the parameter "cursor" for the next page, or "" at the end. A page before the end can be empty.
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
