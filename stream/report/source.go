package report

// SourceHealth describes a source added with topology.Topology.FromSource or TableFromSource.
type SourceHealth struct {
	Source string      `json:"source"`
	State  SourceState `json:"state"`
	// Operator is the operator that reads the source's topic.
	Operator string `json:"operator"`
	// Figures holds source-specific measurements, such as "retained_wal_bytes".
	Figures map[string]float64 `json:"figures,omitempty"`
	// Warning is a problem that doesn't stop the source, or "".
	Warning string `json:"warning,omitempty"`
	// Failure is the last failure if the source has not recovered, or nil.
	Failure *FailureHealth `json:"failure,omitempty"`
}

// SourceState says what a source is doing. Windows and joins wait for a source unless it has caught up or ended.
type SourceState string

// The states of a source.
const (
	// SourceBehind means that the source is starting, or is reading a backlog.
	SourceBehind SourceState = "behind"
	// SourceCaughtUp means that the source keeps up with its input.
	SourceCaughtUp SourceState = "caught up"
	// SourceEnded means that the source has committed all of its input, and expects no more.
	SourceEnded SourceState = "ended"
	// SourceFailing means that the source has failed, and is trying again.
	SourceFailing SourceState = "failing"
	// SourceStopped means that the source can't continue from its position. See admin.RestartSource.
	SourceStopped SourceState = "stopped"
	// SourceRemoved means that the source is no longer in the program, but has left something behind, such as a replication slot.
	// Its Warning says what to do, and it has no Operator.
	SourceRemoved SourceState = "removed"
)
