package assign

import (
	"cmp"
	"math"
	"slices"
	"strings"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/lifecycle/transition"
)

// Member is a recipient of tasks: either one of an app's processes, or one of a process's workers.
type Member struct {
	// ID is unique.
	ID string
	// Capacity is the member's worker count. Values below 1 count as 1.
	Capacity int
	// Asked counts the rebalances that the member has requested. Incrementing it changes the member's join metadata,
	// which makes the group rebalance.
	Asked uint64
	// Owned lists the tasks that the member is running or hasn't released yet.
	Owned []plan.TaskID
	// Standbys lists the tasks for which the member keeps a standby.
	Standbys []plan.TaskID
	// Restored lists the tasks for which the member has local state, whether from an active task, a standby or an earlier
	// run.
	Restored []Restored
	// Address is where the member serves queries, or "" if it serves none. It is at most MaxAddress bytes long.
	Address string
	// Process is the ID from which the member's transactional IDs are derived. It must be unique in the app.
	Process string
	// Liveness is where other processes can check that the member is alive, or zero if there is no such port.
	Liveness Endpoint
	// Version is for display only, and doesn't affect the assignment.
	Version Version
	// Program, Status and IsDraining are described at [transition.Member].
	Program    string
	Status     transition.Status
	IsDraining bool
	Outline    Outline
}

// Version identifies the program that a process runs, by its build version and a short hash of its plan.
type Version struct {
	Build string `json:"build"`
	Plan  string `json:"plan"`
}

// String returns text such as "v1.4.0, plan 3f2a9c1e". It returns "unknown" for the zero value, since versions aren't
// available during a rebalance.
func (v Version) String() string {
	if v == (Version{}) {
		return "unknown"
	}
	return v.Build + ", plan " + v.Plan
}

// Copies returns the IDs of the members that must choose a new process ID because another member uses the same one.
// This happens when processes start from copies of one state directory. Among the duplicates, the member with the
// most tasks keeps its process ID.
func Copies(members []Member) map[string]bool {
	first := make(map[string]Member)
	copies := make(map[string]bool)
	for _, m := range sorted(members) {
		if m.Process == "" {
			continue
		}
		other, taken := first[m.Process]
		switch {
		case !taken:
			first[m.Process] = m
		case len(m.Owned) > len(other.Owned):
			first[m.Process] = m
			copies[other.ID] = true
		default:
			copies[m.ID] = true
		}
	}
	return copies
}

// MaxAddress is the maximum length of an address, in bytes.
const MaxAddress = 512

// Current is the Restored.Offset of a task that the member is running, and whose state is therefore up to date.
const Current = math.MaxUint64

// Restored says how much of a task's state a member holds.
type Restored struct {
	Task plan.TaskID
	// Offset is the sum of the changelog offsets that the task's local stores have reached, or Current.
	Offset uint64
}

// Standby is a task whose changelogs a member follows, to have a warm copy of its stores.
type Standby struct {
	Task plan.TaskID
	// WarmUp is set if the task should move to this member. The member requests a rebalance as soon as the standby has
	// caught up.
	WarmUp bool
}

// Share lists the active tasks and standbys assigned to one member.
type Share struct {
	// Member is the member's ID.
	Member string
	// Tasks and Standbys are sorted and disjoint.
	Tasks    []plan.TaskID
	Standbys []Standby
	// GivesUp is set if the member must release some tasks and then rejoin, so that the next rebalance can reassign them.
	GivesUp bool
}

// Assign distributes tasks among members in proportion to their capacities. A task stays with its owner unless the
// owner has too many. An unowned task goes to the member that holds most of its state. The result is sorted by member
// ID.
func Assign(tasks []plan.TaskID, members []Member) []Share {
	if len(members) == 0 {
		return nil
	}
	return balanced(Goal{Tasks: tasks}, members).shares()
}

// CompareTasks orders tasks by sub-topology and partition.
func CompareTasks(a, b plan.TaskID) int {
	return cmp.Or(cmp.Compare(a.SubTopology, b.SubTopology), cmp.Compare(a.Partition, b.Partition))
}

func sorted(members []Member) []Member {
	return slices.SortedFunc(slices.Values(members), func(a, b Member) int { return strings.Compare(a.ID, b.ID) })
}

// load tracks what has been assigned to one member so far.
type load struct {
	Member
	target   int // the member's fair number of tasks
	tasks    []plan.TaskID
	bySub    map[int]int // task count per sub-topology
	restored map[plan.TaskID]uint64
	standbys []Standby
	givesUp  bool
	// has marks the tasks that the member will run or follow, and replicas counts its standbys for Goal.Standbys. Only
	// [assignment.placeStandbys] uses them.
	has      map[plan.TaskID]bool
	replicas int
}

func (m *load) give(t plan.TaskID) {
	m.tasks = append(m.tasks, t)
	m.bySub[t.SubTopology]++
}

// assignment holds the working state of the assignment algorithm.
type assignment struct {
	goal    Goal
	tasks   []plan.TaskID         // sorted, without duplicates
	members []*load               // ordered by ID
	kept    map[plan.TaskID]bool  // the tasks that stay with their owners
	owner   map[plan.TaskID]*load // each task's owner before this rebalance

	capacity int         // summed over all members
	bySub    map[int]int // task count per sub-topology
}

// balanced spreads all tasks evenly, even if that means restoring some of them on another member.
func balanced(goal Goal, members []Member) *assignment {
	a := &assignment{
		goal: goal, tasks: slices.Clone(goal.Tasks),
		kept: make(map[plan.TaskID]bool, len(goal.Tasks)), owner: make(map[plan.TaskID]*load), bySub: make(map[int]int),
	}
	slices.SortFunc(a.tasks, CompareTasks)
	a.tasks = slices.Compact(a.tasks)
	for _, t := range a.tasks {
		a.bySub[t.SubTopology]++
	}
	for _, m := range sorted(members) {
		l := &load{Member: m, bySub: make(map[int]int), restored: make(map[plan.TaskID]uint64), has: make(map[plan.TaskID]bool)}
		l.Capacity = max(1, m.Capacity)
		a.capacity += l.Capacity
		for _, r := range m.Restored {
			l.restored[r.Task] = r.Offset
		}
		for _, t := range m.Owned {
			if a.owner[t] == nil {
				a.owner[t] = l
			}
		}
		a.members = append(a.members, l)
	}
	a.setTargets()
	a.keepOwned()
	a.giveRest()
	return a
}

// shares returns the finished assignment.
func (a *assignment) shares() []Share {
	out := make([]Share, len(a.members))
	for i, m := range a.members {
		slices.SortFunc(m.tasks, CompareTasks)
		slices.SortFunc(m.standbys, func(x, y Standby) int { return CompareTasks(x.Task, y.Task) })
		out[i] = Share{Member: m.ID, Tasks: m.tasks, Standbys: m.standbys, GivesUp: m.givesUp}
	}
	return out
}

// setTargets computes each member's task count in proportion to its capacity, using the largest remainder method.
// Ties favor members that already own more than their share, so that fewer tasks move.
func (a *assignment) setTargets() {
	left := len(a.tasks)
	for _, m := range a.members {
		m.target = len(a.tasks) * m.Capacity / a.capacity
		left -= m.target
	}
	byRemainder := slices.SortedStableFunc(slices.Values(a.members), func(x, y *load) int {
		rx, ry := len(a.tasks)*x.Capacity%a.capacity, len(a.tasks)*y.Capacity%a.capacity
		if rx != ry {
			return ry - rx
		}
		if mx, my := len(x.Owned) > x.target, len(y.Owned) > y.target; mx != my {
			if mx {
				return -1
			}
			return 1
		}
		return 0 // the stable sort keeps these in ID order
	})
	for _, m := range byRemainder[:left] {
		m.target++
	}
}

// keepOwned leaves tasks where they are, up to each member's target. A member with too many tasks gives up tasks from
// the sub-topology in which it has the most. It prefers a task whose state is already warm on a member with spare room.
func (a *assignment) keepOwned() {
	for _, m := range a.members {
		owned := slices.DeleteFunc(slices.Clone(a.tasks), func(t plan.TaskID) bool { return a.owner[t] != m })
		counts := make(map[int]int)
		for _, t := range owned {
			counts[t.SubTopology]++
		}
		for len(owned) > m.target {
			drop := 0
			dropWarm := false
			for i, t := range owned {
				warm := a.warmElsewhere(t)
				more := counts[t.SubTopology] - counts[owned[drop].SubTopology]
				winsTie := warm || !dropWarm
				if more > 0 || (more == 0 && winsTie) {
					drop, dropWarm = i, warm // on a full tie, the last task is dropped
				}
			}
			counts[owned[drop].SubTopology]--
			owned = slices.Delete(owned, drop, drop+1)
		}
		for _, t := range owned {
			a.kept[t] = true
			m.give(t)
		}
	}
}

// warmElsewhere reports whether a member other than t's owner has both room for t and a caught-up copy of its state.
func (a *assignment) warmElsewhere(t plan.TaskID) bool {
	return a.stateful(t) && slices.ContainsFunc(a.members, func(m *load) bool {
		return m != a.owner[t] && len(m.Owned) < m.target && m.restored[t] > 0 && a.caughtUp(m, t)
	})
}

// giveRest assigns the remaining tasks. Tasks with existing local state go first, while the members that hold the
// state still have room.
func (a *assignment) giveRest() {
	var warm, cold []plan.TaskID
	for _, t := range a.tasks {
		if a.kept[t] {
			continue
		}
		if slices.ContainsFunc(a.members, func(m *load) bool { _, ok := m.restored[t]; return ok }) {
			warm = append(warm, t)
		} else {
			cold = append(cold, t)
		}
	}
	for _, t := range append(warm, cold...) {
		hasRoom := func(m *load) bool { return len(m.tasks) < m.target }
		best := a.pick(hasRoom, func(x, y *load) bool { return a.better(x, y, t) })
		best.give(t)
	}
}

// pick returns the best of the members that suit, or nil if none does. Ties go to the lowest ID.
func (a *assignment) pick(suits func(*load) bool, isBetter func(x, y *load) bool) (best *load) {
	for _, m := range a.members {
		if suits(m) && (best == nil || isBetter(m, best)) {
			best = m
		}
	}
	return best
}

// compareLoads orders members by their number of tasks, relative to their capacity.
func compareLoads(x, y *load) int {
	return cmp.Compare(len(x.tasks)*y.Capacity, len(y.tasks)*x.Capacity)
}

// better reports whether x is a better home for t than y. If both have caught up with t's state, it avoids a member
// that already has its share of t's sub-topology, so that stateful work is spread evenly too.
func (a *assignment) better(x, y *load, t plan.TaskID) bool {
	if a.stateful(t) && a.caughtUp(x, t) && a.caughtUp(y, t) {
		if cx, cy := a.crowded(x, t), a.crowded(y, t); cx != cy {
			return cy
		}
	}
	if rx, ry := x.restored[t], y.restored[t]; rx != ry {
		return rx > ry
	}
	if sx, sy := x.bySub[t.SubTopology]*y.Capacity, y.bySub[t.SubTopology]*x.Capacity; sx != sy {
		return sx < sy
	}
	return compareLoads(x, y) < 0
}

// crowded reports whether m already has its fair share, rounded up, of the tasks in t's sub-topology.
func (a *assignment) crowded(m *load, t plan.TaskID) bool {
	return m.bySub[t.SubTopology]*a.capacity >= a.bySub[t.SubTopology]*m.Capacity
}
