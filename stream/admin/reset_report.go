package admin

import (
	"github.com/leatlog/leat/stream/internal/lifecycle/reset"
)

// ResetReport describes what a [Reset] does.
type ResetReport struct {
	App string `json:"app"`
	// Inputs are the partitions that the app reads, in order.
	Inputs []ResetInput `json:"inputs"`
	// Deleted lists the internal topics that hold the app's state.
	Deleted []string `json:"deleted"`
	// Unwritten lists the deleted sink topics whose records may not all have reached their targets.
	Unwritten []string `json:"unwritten,omitempty"`
	// Outputs lists the destinations that will receive duplicate results, such as "topic totals" and "sink orders". If
	// the app hasn't run since its last reset, its outputs are unknown, and the only entry is "all of its outputs".
	Outputs []string `json:"outputs,omitempty"`
	// Inexact explains which stores and outputs can't be recomputed exactly, because an input has lost records or
	// was removed.
	Inexact []string `json:"inexact,omitempty"`
	// Sources names the app's sources. They keep their records and positions.
	Sources []string `json:"sources,omitempty"`
	// DeadLetters lists the app's dead-letter topics. The reset discards the letters whose input will be read again.
	DeadLetters []string `json:"dead_letters,omitempty"`
	// Downstream describes the other apps that will count results twice with your consent, or that couldn't be checked.
	Downstream []string `json:"downstream,omitempty"`
}

// ResetInput describes how a reset affects one input partition.
type ResetInput struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	// From is the committed offset before the reset, or -1 if there is none. To is the new offset.
	From int64 `json:"from"`
	To   int64 `json:"to"`
	// Feeds lists the operators whose state is computed from the topic. If there are any, the topic is reread from the
	// beginning.
	Feeds []string `json:"feeds,omitempty"`
	// Emptied lists the stores that lose their data from this partition. The app won't reread the partition, because it
	// also feeds a Permanent store.
	Emptied []string `json:"emptied,omitempty"`
	// Resized is set if partitions have been added to the topic, so a key's older records may be in a different partition.
	Resized bool `json:"resized,omitempty"`
	// Cut is set if the partition lacks its older records, because [Restore] copied only the unread ones to this cluster.
	Cut bool `json:"cut,omitempty"`
}

// ReadsAgain reports whether the app will read records that it has processed before. If an offset is missing, it assumes so.
func (r *ResetReport) ReadsAgain() bool { return r.internal().ReadsAgain() }

// Warnings returns the consequences of the reset that a user should confirm, each as a sentence.
func (r *ResetReport) Warnings() (warnings []string) { return r.internal().Warnings() }

func newResetReport(r *reset.Report) *ResetReport {
	out := &ResetReport{
		App: r.App, Deleted: r.Deleted, Unwritten: r.Unwritten, Outputs: r.Outputs, Inexact: r.Inexact, Sources: r.Sources,
		DeadLetters: r.DeadLetters, Downstream: r.Downstream,
	}
	out.Inputs = make([]ResetInput, len(r.Inputs))
	for i, in := range r.Inputs {
		out.Inputs[i] = ResetInput(in)
	}
	return out
}

func (r *ResetReport) internal() *reset.Report {
	out := &reset.Report{
		App: r.App, Deleted: r.Deleted, Unwritten: r.Unwritten, Outputs: r.Outputs, Inexact: r.Inexact, Sources: r.Sources,
		DeadLetters: r.DeadLetters, Downstream: r.Downstream,
	}
	out.Inputs = make([]reset.Input, len(r.Inputs))
	for i, in := range r.Inputs {
		out.Inputs[i] = reset.Input(in)
	}
	return out
}
