package apphealth

import (
	"slices"
	"time"

	"github.com/leatlog/leat/stream/internal/health/status"
	"github.com/leatlog/leat/stream/internal/lifecycle/plantopic"
	"github.com/leatlog/leat/stream/internal/manifest"
	"github.com/leatlog/leat/stream/report"
)

// Facts holds the information gathered about an app, along with any errors that left it incomplete.
type Facts struct {
	App string

	// These fields describe the app's group. They are incomplete if GroupErr is set.
	Processes   []Process // those that serve the app
	Others      []Process // those of other versions, during a deploy
	Rebalancing bool
	Backlog     int64 // the lag in offsets, which is only measured if no process serves the app
	GroupErr    error

	// These fields come from the app's plan topic, and are incomplete if PlanErr is set. If a serving process has
	// answered, Intent and IntentTime aren't needed, and may be left empty.
	Stalls     []plantopic.Stall  // reported by processes that haven't been able to join the group
	Manifest   *manifest.Manifest // nil if the manifest is missing or this release can't read it
	Unfinished plantopic.Unfinished
	Intent     plantopic.Intent
	IntentTime time.Time
	PlanErr    error

	// Rebuilds are the rebuilds that the app hasn't adopted yet, whether or not they are running.
	Rebuilds []*Facts
}

// Process is a member of the app's group. Either Status or Err is set.
type Process struct {
	status.Process
	MemberID, InstanceID string
	Status               *status.Status
	Err                  error
	// Health is set if [Gatherer.Ask] has derived Status from the process's health report.
	Health *report.Health
}

// Members returns the serving processes, followed by the others.
func (f *Facts) Members() []Process { return slices.Concat(f.Processes, f.Others) }

// Answering returns the serving processes that have a Status.
func (f *Facts) Answering() []Process { return withAnswers(f.Processes) }

func withAnswers(processes []Process) []Process {
	return slices.DeleteFunc(slices.Clone(processes), func(p Process) bool { return p.Status == nil })
}

// mayBeRunning reports whether the app might have a live process, including one that stalled before joining the group
// or is about to take over.
func (f *Facts) mayBeRunning() bool {
	hasCandidate := slices.ContainsFunc(f.Others, func(p Process) bool { return p.Role == status.Preparing || p.Role == status.Prepared })
	return len(f.Processes) > 0 || hasCandidate || len(f.Stalls) > 0 || f.GroupErr != nil
}

// RunningRebuilds returns the rebuilds that aren't known to have stopped.
func (f *Facts) RunningRebuilds() []*Facts {
	return slices.DeleteFunc(slices.Clone(f.Rebuilds), func(r *Facts) bool { return !r.mayBeRunning() })
}

// RebuildProgress returns a rebuild's progress, or nil if no process reports any. Each process measures progress from
// its own start, so RebuildProgress picks the report with the largest total.
func (f *Facts) RebuildProgress() (longest *report.Rebuild) {
	for _, p := range f.Answering() {
		r := p.Status.Rebuild
		if r != nil && (longest == nil || r.Progress.Total > longest.Progress.Total) {
			longest = r
		}
	}
	return longest
}
