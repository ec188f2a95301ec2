package assign

import (
	"fmt"
	"slices"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/lifecycle/transition"
)

// Outline describes a program's sub-topologies, by index. During a deploy, the group's leader may run another program
// than the members to which it assigns tasks, so each member sends its outline when it joins.
type Outline []SubTopology

// SubTopology is what the leader has to know about a sub-topology.
type SubTopology struct {
	Tasks      int32
	Sources    []Source
	Changelogs []string
}

// Source is a topic that a sub-topology reads.
type Source struct {
	Topic      string
	Partitions int32
}

// Outline returns the outline of the plan for which l was computed.
func (l *Layout) Outline(p *plan.Physical, app string) (o Outline) {
	for i := range p.SubTopologies {
		s := &p.SubTopologies[i]
		sub := SubTopology{Tasks: l.TaskCount(s, app)}
		for _, source := range s.Sources {
			sub.Sources = append(sub.Sources, Source{source.FullName(app), l.Partitions[source.FullName(app)]})
		}
		for _, spec := range s.Logged() {
			sub.Changelogs = append(sub.Changelogs, plan.ChangelogTopic(app, spec))
		}
		o = append(o, sub)
	}
	return o
}

// Tasks returns all of the program's tasks, in order.
func (o Outline) Tasks() (tasks []plan.TaskID) {
	for i, sub := range o {
		for partition := range sub.Tasks {
			tasks = append(tasks, plan.TaskID{SubTopology: i, Partition: partition})
		}
	}
	return tasks
}

// Reads returns the partitions that some tasks read, by topic.
func (o Outline) Reads(tasks []plan.TaskID) map[string][]int32 {
	reads := map[string][]int32{}
	for _, id := range tasks {
		for _, s := range o[id.SubTopology].Sources {
			if id.Partition < s.Partitions && !slices.Contains(reads[s.Topic], id.Partition) {
				reads[s.Topic] = append(reads[s.Topic], id.Partition)
			}
		}
	}
	return reads
}

// LargestOutline returns the outline with the most tasks. Members of one program can differ if only some of them have
// noticed added partitions.
func LargestOutline(members []Member) (largest Outline) {
	for _, m := range members {
		if m.Outline.taskCount() > largest.taskCount() {
			largest = m.Outline
		}
	}
	return largest
}

func (o Outline) taskCount() (n int64) {
	for _, sub := range o {
		n += int64(sub.Tasks)
	}
	return n
}

// Standing returns what a census needs to know about the member.
func (m Member) Standing() transition.Member {
	return transition.Member{Process: m.Process, Program: m.Program, Status: m.Status, HasTasks: len(m.Owned) > 0, IsDraining: m.IsDraining}
}

// Admitted returns the members that may run tasks.
func Admitted(census transition.Census, members []Member) []Member {
	return slices.DeleteFunc(slices.Clone(members), func(m Member) bool { return !census.Admits(m.Program) })
}

// LeadPrograms returns the leader's message for each member ID, in a group whose members may run different programs. The
// admitted members share the goal's tasks, see [Cooperative]. Candidates receive standbys for the tasks that they would
// run after their deploy. moving is the number of tasks that their owners have yet to release.
func LeadPrograms(census transition.Census, goal Goal, members []Member) (told map[string]Told, moving int) {
	told = make(map[string]Told, len(members))
	shares, moving := Cooperative(goal, Admitted(census, members))
	for _, s := range shares {
		told[s.Member] = Told{GivesUp: s.GivesUp, Tasks: s.Tasks, Standbys: s.Standbys}
	}
	candidates := map[string][]Member{}
	for _, m := range members {
		if m.Standing().IsCandidate(census.Program) {
			candidates[m.Program] = append(candidates[m.Program], m)
		} else if m.Program == census.Program && !census.AllowsTasks {
			told[m.ID] = Told{Standbys: standbysOf(m.Standbys)} // they are needed again if the operation is abandoned
		}
	}
	for _, ofProgram := range candidates {
		for _, share := range futureShares(ofProgram, census.Staying) {
			told[share.Member] = Told{Standbys: standbysOf(share.Tasks)}
		}
	}
	peers := Peers(members)
	copies := Copies(members)
	for _, m := range members {
		t := told[m.ID]
		t.Program = m.Program
		t.Census = census
		t.Peers = peers[m.ID]
		if copies[m.ID] {
			t.CopyOf = m.Process
		}
		told[m.ID] = t
	}
	return told, moving
}

// maxShares limits a candidate's standbys to this multiple of a process's usual state. Without a limit, the first of
// thirty new pods would restore the whole app. Candidates that take over are about half of all processes, so they have
// every task between them.
const maxShares = 3

// futureShares divides a program's stateful tasks among its candidates.
func futureShares(candidates []Member, staying int) []Share {
	outline := LargestOutline(candidates)
	stateful := slices.DeleteFunc(outline.Tasks(), func(id plan.TaskID) bool { return len(outline[id.SubTopology].Changelogs) == 0 })
	var seats []Member
	isTaken := map[string]bool{}
	for _, m := range candidates {
		seats = append(seats, Member{ID: m.ID, Capacity: m.Capacity, Owned: m.Standbys, Restored: m.Restored})
		isTaken[m.ID] = true
	}
	for len(seats)*maxShares < len(candidates)+staying {
		seats = append(seats, Member{ID: fmt.Sprint("~empty seat ", len(seats)), Capacity: candidates[0].Capacity})
	}
	return slices.DeleteFunc(Assign(stateful, seats), func(s Share) bool { return !isTaken[s.Member] })
}

func standbysOf(tasks []plan.TaskID) (standbys []Standby) {
	for _, id := range tasks {
		standbys = append(standbys, Standby{Task: id})
	}
	return standbys
}
