// Package apphealth determines whether a stream app is healthy. A [Gatherer] collects [Facts] from the cluster and
// from the app's processes, and [Assess] turns the facts into a verdict and a list of problems. The console and the
// leat command both display this assessment, so they always agree.
package apphealth

import (
	"fmt"
	"slices"
	"time"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/health/status"
	"github.com/leatlog/leat/stream/internal/lifecycle/plantopic"
	"github.com/leatlog/leat/stream/internal/lifecycle/transition"
)

// Verdict sums up an app's health in one word.
type Verdict string

// The possible verdicts. [Assess] picks the first one that applies.
const (
	// Failing means that the app has a critical problem. A crashed app is failing.
	Failing Verdict = "failing"
	// Stopped means that the app was stopped on purpose. A stopped app can still have a warning about its backlog.
	Stopped Verdict = "stopped"
	// Warning means that the app has a problem whose severity is [status.Warning].
	Warning Verdict = "warning"
	// Unknown means that no problem was found, but that something couldn't be checked.
	Unknown Verdict = "unknown"
	// Healthy means that every process has answered, and has reported nothing worse than a hint.
	Healthy Verdict = "healthy"
)

// Assessment is the result of [Assess]. Its JSON is part of the output of `leat app describe`.
type Assessment struct {
	// State says what the app is doing: running, failing, down, stopped, paused, rebalancing, restoring, rebuilding, retired
	// or unknown. It is resetting, rescaling or half-restored while that operation is incomplete.
	State   string  `json:"state"`
	Verdict Verdict `json:"health"`
	// Unfinished describes a committed operation that has work left, and says how to finish it.
	Unfinished string `json:"unfinished,omitempty"`
	// Problems is sorted by severity. If no problems were found, it is empty after a complete check and nil after an
	// incomplete one.
	Problems  []status.Problem `json:"problems"`
	Unchecked []Gap            `json:"unchecked,omitempty"`
	// Deploy is nil unless the app has processes of another version.
	Deploy *Deploy `json:"deploy,omitempty"`
}

// Gap is something that couldn't be checked.
type Gap struct {
	Title string `json:"title"`
	// Reason may contain text from an untrusted process.
	Reason string `json:"reason"`
}

const (
	// DeployTime is how long an app may be stopped before its backlog is reported as a problem.
	DeployTime = time.Minute
	// maxProblems caps the number of problems accepted from one process, because processes are untrusted.
	maxProblems = 200
	// rebuildPrefix is prepended to the titles of problems and gaps that concern one of the app's rebuilds.
	rebuildPrefix = "Rebuild: "
)

// Assess judges an app's health.
func Assess(f *Facts, now time.Time) Assessment {
	own := status.Explain(f.problems(now))
	if _, isRebuild := plan.RebuildOwner(f.App); isRebuild {
		status.AdviseForRebuild(own)
	}
	a := Assessment{State: f.state(status.Failing(own)), Unchecked: f.gaps(), Deploy: f.deploy()}
	a.Problems = append(a.Problems, own...)
	if f.Unfinished.Kind != "" {
		refusal := f.Unfinished.Refusal()
		a.Unfinished = refusal.What + ": " + refusal.Do
	}
	for _, rebuild := range f.RunningRebuilds() {
		a.addRebuild(rebuild.App, Assess(rebuild, now))
	}
	status.SortBySeverity(a.Problems)

	isComplete := len(a.Unchecked) == 0
	if isComplete && a.Problems == nil {
		a.Problems = []status.Problem{}
	}
	switch {
	case a.count(status.Critical) > 0:
		a.Verdict = Failing
	case f.lockedState() != "", f.isAbsent() && isComplete:
		a.Verdict = Stopped
	case a.count(status.Warning) > 0:
		a.Verdict = Warning
	case !isComplete:
		a.Verdict = Unknown
	default:
		a.Verdict = Healthy
	}
	return a
}

// ProblemCount returns the number of known problems, not counting hints.
func (a *Assessment) ProblemCount() int { return len(a.Problems) - a.count(status.Hint) }

func (a *Assessment) count(severity string) (n int) {
	for _, p := range a.Problems {
		if p.Severity == severity {
			n++
		}
	}
	return n
}

func (a *Assessment) addRebuild(id string, rebuild Assessment) {
	for _, p := range rebuild.Problems {
		p.Title = rebuildPrefix + p.Title
		p.Rebuild = id
		a.Problems = append(a.Problems, p)
	}
	for _, gap := range rebuild.Unchecked {
		gap.Title = rebuildPrefix + gap.Title
		a.Unchecked = append(a.Unchecked, gap)
	}
	if slices.Contains([]string{"running", "stopped", "unknown"}, a.State) {
		a.State = "rebuilding"
	}
}

// lockedState returns the state that prevents the app from starting, such as "retired", or "" if the app may start.
func (f *Facts) lockedState() string { return lockedStates[f.Unfinished.Kind] }

var lockedStates = map[transition.Kind]string{
	transition.Move: "retired", transition.Restore: "half-restored", transition.Reset: "resetting", transition.Rescale: "rescaling",
}

// isAbsent reports whether the app could run, but is known to have no process.
func (f *Facts) isAbsent() bool {
	return !f.mayBeRunning() && len(f.RunningRebuilds()) == 0 && f.lockedState() == ""
}

func (f *Facts) hasCrashed() bool { return f.isAbsent() && f.Intent == plantopic.Running }

func (f *Facts) problems(now time.Time) (problems []status.Problem) {
	for _, process := range withAnswers(f.Members()) {
		for _, p := range process.Status.Problems[:min(len(process.Status.Problems), maxProblems)] {
			// A process that hosts a rebuild also reports the rebuild's problems. Don't list them twice.
			isAssessedSeparately := slices.ContainsFunc(f.Rebuilds, func(r *Facts) bool { return r.App == p.Rebuild && len(r.Answering()) > 0 })
			if !isAssessedSeparately {
				problems = append(problems, p)
			}
		}
	}
	for _, stall := range f.Stalls[:min(len(f.Stalls), maxProblems)] {
		problems = append(problems, status.Problem{Kind: status.UnreadableBatch, Subject: stall.Topic, Count: 1, Detail: stall.Detail})
	}
	for _, rebuild := range f.Rebuilds {
		if rebuild.hasCrashed() {
			problems = append(problems, status.Problem{Kind: status.Stopped, Subject: "rebuild", Detail: "the last process of " + rebuild.App + " has failed or was killed"})
		}
	}
	isOverdue := now.Sub(f.IntentTime) >= DeployTime
	isIncomplete := f.Unfinished.HoldsApp() && f.Unfinished.Kind != transition.Move
	switch {
	case f.hasCrashed():
		problems = append(problems, status.Problem{Kind: status.Down})
	case isOverdue && isIncomplete: // ignore the backlog: the operation may have deleted the committed offsets
		problems = append(problems, status.Problem{Kind: status.Stopped, Subject: string(f.Unfinished.Kind), Detail: f.Unfinished.Refusal().Do})
	case isOverdue && f.isAbsent() && f.Backlog > 0:
		problems = append(problems, status.Problem{Kind: status.Stopped, Count: f.Backlog})
	}
	return problems
}

func (f *Facts) gaps() (gaps []Gap) {
	if f.GroupErr != nil {
		gaps = append(gaps, Gap{"The app's group couldn't be checked", f.GroupErr.Error()})
	}
	switch {
	case f.PlanErr != nil:
		gaps = append(gaps, Gap{"The app's plan topic couldn't be checked", f.PlanErr.Error()})
	case f.isAbsent() && f.Manifest != nil && f.Intent == plantopic.NoIntent:
		gaps = append(gaps, Gap{"The app hasn't completed a start on this cluster", "if it should be running, read its log"})
	}
	members := f.Members()
	silent := slices.DeleteFunc(slices.Clone(members), func(p Process) bool { return p.Status != nil })
	if len(silent) == 0 {
		return gaps
	}
	gap := Gap{fmt.Sprintf("%d of %d processes couldn't be checked", len(silent), len(members)), silent[0].Err.Error()}
	if len(members) == 1 {
		gap.Title = "The app's process couldn't be checked"
	}
	return append(gaps, gap)
}

func (f *Facts) state(isFailing bool) string {
	switch {
	case f.lockedState() != "":
		return f.lockedState()
	case f.hasCrashed():
		return "down"
	case !f.mayBeRunning():
		return "stopped"
	case isFailing:
		return "failing"
	case len(f.Processes) == 0 && len(f.Others) > 0:
		return "stopped"
	case f.Rebalancing:
		return "rebalancing"
	case len(f.Answering()) == 0:
		return "unknown"
	}
	for _, p := range f.Answering() {
		if p.Status.Paused {
			return "paused"
		}
		if p.Status.State != "running" {
			return fmt.Sprintf("%.20s", p.Status.State)
		}
	}
	return "running"
}
