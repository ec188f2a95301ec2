package transition

import "slices"

// Member is what a process says about itself when it joins the app's group. Processes of all programs join the same
// group. Those whose program isn't the recorded one are called candidates, unless they are stopping or superseded.
type Member struct {
	Process, Program string
	Status           Status
	// HasTasks is set if the process can still commit for some task. IsDraining is set if it follows the phase [Drain].
	HasTasks, IsDraining bool
}

// Status says whether a process wants to run the app.
type Status uint8

// The statuses.
const (
	// Preparing is the status with which a process starts.
	Preparing Status = iota
	// Rehearsing is the status of a candidate that needs to see the app held before it can tell whether it may take over.
	Rehearsing
	// Prepared is the status of a candidate that could take over with a short pause.
	Prepared
	// Admitted is the status of a process that has seen a census in which its program was the recorded one.
	Admitted
	// Stopping is the status of a process that has been asked to stop.
	Stopping
)

// IsCandidate reports whether a member wants to replace the recorded program.
func (m Member) IsCandidate(recorded string) bool {
	return m.Program != recorded && m.Status != Admitted && m.Status != Stopping
}

// IsSuperseded reports whether a member's generation has been replaced. Such a member doesn't try to take the app back.
func (m Member) IsSuperseded(recorded string) bool {
	return m.Program != recorded && m.Status == Admitted
}

// Census is what the group's leader tells all members about the app, along with their tasks.
type Census struct {
	// Revision, Program, Phase and AllowsTasks are from the record that the leader has read.
	Revision    int64
	Program     string
	Phase       Phase
	AllowsTasks bool
	// Serving counts the members that run Program. Staying counts those among them that aren't stopping.
	Serving, Staying int
	// Prepared counts the prepared candidates of the program that has the most.
	Prepared int
	// Successor is the candidate that should deploy its program now, or "". If IsRehearsal is set, it stops short of the commit.
	// If there is no such candidate in the phase [Pause], Successor is the pause's owner, as long as that is a member.
	// If a deploy has left work, Successor is the serving process that should finish it.
	Successor   string
	IsRehearsal bool
	// IsDraining is set if all serving members are draining, and IsIdle if no member had a task when it joined.
	IsDraining, IsIdle bool
}

// TakeCensus decides who may run tasks, and who may deploy. The record must have been read after the members joined.
func TakeCensus(r Record, members []Member) Census {
	c := Census{Revision: r.Revision, Program: r.Program, Phase: r.Operation.Phase, AllowsTasks: r.AllowsTasks(), IsDraining: true}
	c.IsIdle = !slices.ContainsFunc(members, func(m Member) bool { return m.HasTasks })
	prepared := map[string]int{}
	for _, m := range members {
		switch {
		case m.Program == r.Program:
			c.Serving++
			c.IsDraining = c.IsDraining && m.IsDraining
			if m.Status != Stopping {
				c.Staying++
			}
		case m.Status == Prepared:
			prepared[m.Program]++
			c.Prepared = max(c.Prepared, prepared[m.Program])
		}
	}
	c.Successor = choose(r, members, func(m Member) bool { return c.mayTakeOver(m, prepared[m.Program]) })
	if c.Successor == "" {
		needsRehearsal := func(m Member) bool {
			return m.IsCandidate(c.Program) && m.Status == Rehearsing && prepared[m.Program] == 0
		}
		c.Successor = choose(r, members, needsRehearsal)
		c.IsRehearsal = c.Successor != ""
	}
	if c.Successor == "" && c.Phase == Pause {
		c.Successor = choose(r, members, func(m Member) bool { return m.Process == r.Operation.Owner })
	}
	if c.Phase == Finish && !c.AllowsTasks && c.Staying > 0 {
		c.Successor = choose(r, members, func(m Member) bool { return m.Program == r.Program && m.Status != Stopping })
	}
	return c
}

// choose returns a process that qualifies, or "". It prefers the current operation's owner.
func choose(r Record, members []Member, qualifies func(Member) bool) (process string) {
	for _, m := range members {
		isPreferred := process == "" || m.Process == r.Operation.Owner
		if isPreferred && qualifies(m) {
			process = m.Process
		}
	}
	return process
}

// mayTakeOver reports whether a member may deploy its program, which has the given number of prepared candidates.
//
// They must outnumber the serving processes that will stay. In a rollout over ten pods, that happens when five are new
// and one of the other five is asked to stop. A canary never has such a majority, and neither have old pods that restart
// after the handover. But if nobody serves the app, any candidate will do. See also [Participant.Grace].
func (c Census) mayTakeOver(m Member, prepared int) bool {
	hasMajority := m.Status == Prepared && prepared > c.Staying
	return m.IsCandidate(c.Program) && (hasMajority || c.Serving == 0)
}

// Admits reports whether a program's processes may run tasks.
func (c Census) Admits(program string) bool { return c.AllowsTasks && c.Program == program }

// IsChanging reports whether an operation that concerns the members is in progress, or is about to begin.
func (c Census) IsChanging() bool {
	return c.Successor != "" || c.Phase.IsUncommitted() || !c.AllowsTasks
}
