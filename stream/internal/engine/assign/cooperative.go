package assign

import (
	"cmp"
	"slices"

	"github.com/leatlog/leat/internal/plan"
)

// Goal describes the tasks to assign, and the settings for warm-ups and standbys.
type Goal struct {
	// Tasks lists all of the app's tasks.
	Tasks []plan.TaskID
	// Ends maps each stateful task to the sum of its changelogs' end offsets.
	Ends map[plan.TaskID]uint64
	// AcceptableLag is how many changelog offsets a member's local state may lag and still count as caught up. A task can
	// move to such a member without a warm-up.
	AcceptableLag uint64
	// WarmUps is the maximum number of concurrent warm-ups on each member.
	WarmUps int
	// Standbys is the desired number of standbys per stateful task. There will be fewer if the group is too small.
	Standbys int
}

// Cooperative assigns tasks and standbys, with warm-ups as in KIP-441 and an incremental handover as in KIP-429.
//
// It starts from the balanced result of [Assign]. If a task's intended member would have to restore its state while
// another member is already caught up, the task runs on the caught-up member for now. The intended member receives a
// warm-up standby instead.
//
// A task that moves stays unassigned while its owner is still running it. The owner releases the task and rejoins,
// and the next rebalance completes the move. Meanwhile, the next owner keeps a standby. moving is the number of such
// tasks.
func Cooperative(goal Goal, members []Member) (shares []Share, moving int) {
	if len(members) == 0 {
		return nil, 0
	}
	a := balanced(goal, members)
	a.waitForState()
	moving = a.withhold()
	a.placeStandbys()
	return a.shares(), moving
}

// stateful reports whether a task has state to restore.
func (a *assignment) stateful(t plan.TaskID) bool {
	_, ok := a.goal.Ends[t]
	return ok
}

// lag returns how many changelog offsets m would have to restore in order to run t.
func (a *assignment) lag(m *load, t plan.TaskID) uint64 {
	end, held := a.goal.Ends[t], m.restored[t]
	return end - min(end, held)
}

// caughtUp reports whether m can run t without a warm-up.
func (a *assignment) caughtUp(m *load, t plan.TaskID) bool {
	return a.lag(m, t) <= a.goal.AcceptableLag
}

// waitForState redirects each task whose intended member lags to a member that is caught up, and gives the intended
// member a warm-up.
func (a *assignment) waitForState() {
	type move struct {
		task     plan.TaskID
		from, to *load
	}
	var moves []move
	for _, m := range a.members {
		for _, t := range m.tasks {
			if !a.stateful(t) || a.caughtUp(m, t) {
				continue
			}
			if warm := a.warmest(t); warm != nil {
				moves = append(moves, move{t, m, warm})
			}
		}
	}
	// Prefer the warm-ups that are furthest along, so that their progress isn't wasted.
	slices.SortFunc(moves, func(x, y move) int {
		return cmp.Or(cmp.Compare(a.lag(x.from, x.task), a.lag(y.from, y.task)), CompareTasks(x.task, y.task))
	})
	warmUps := make(map[*load]int)
	for _, v := range moves {
		if warmUps[v.from] < a.goal.WarmUps {
			warmUps[v.from]++
			v.from.standbys = append(v.from.standbys, Standby{Task: v.task, WarmUp: true})
		}
	}
	for _, v := range moves {
		v.from.tasks = slices.DeleteFunc(v.from.tasks, func(t plan.TaskID) bool { return t == v.task })
		v.to.tasks = append(v.to.tasks, v.task)
	}
}

// warmest returns the member that should run t during a warm-up: its current owner if that is caught up, or else the
// member with the least to restore. It returns nil if no member is caught up.
func (a *assignment) warmest(t plan.TaskID) *load {
	if o := a.owner[t]; o != nil && a.caughtUp(o, t) {
		return o
	}
	isCaughtUp := func(m *load) bool { return a.caughtUp(m, t) }
	return a.pick(isCaughtUp, func(x, y *load) bool {
		return cmp.Or(cmp.Compare(a.lag(x, t), a.lag(y, t)), compareLoads(x, y)) < 0
	})
}

// withhold unassigns the tasks that are still running on a different member, and returns their count.
func (a *assignment) withhold() (moving int) {
	for _, m := range a.members {
		m.tasks = slices.DeleteFunc(m.tasks, func(t plan.TaskID) bool {
			o := a.owner[t]
			if o == nil || o == m {
				return false
			}
			moving++
			o.givesUp = true
			if a.stateful(t) {
				m.standbys = append(m.standbys, Standby{Task: t})
			}
			return true
		})
	}
	return moving
}

// placeStandbys spreads the standbys evenly. An existing standby stays where it is unless its member has too many. A
// new standby goes to the member that holds most of the state.
func (a *assignment) placeStandbys() {
	if a.goal.Standbys <= 0 {
		return
	}
	for _, m := range a.members {
		for _, t := range m.tasks {
			m.has[t] = true
		}
		// Warm-ups don't count toward Goal.Standbys, because they will soon become active tasks.
		for _, b := range m.standbys {
			m.has[b.Task] = true
		}
	}
	stateful := slices.DeleteFunc(slices.Clone(a.tasks), func(t plan.TaskID) bool { return !a.stateful(t) })
	wanted := len(stateful) * a.goal.Standbys
	room := func(m *load) bool { return m.replicas*a.capacity < wanted*m.Capacity }
	placed := make(map[plan.TaskID]int)
	for _, pass := range []func(m *load, t plan.TaskID) bool{
		func(m *load, t plan.TaskID) bool { return room(m) && slices.Contains(m.Standbys, t) },
		func(m *load, t plan.TaskID) bool { return room(m) && m.restored[t] > 0 && a.caughtUp(m, t) },
		func(m *load, t plan.TaskID) bool { return room(m) && m.restored[t] > 0 },
		func(m *load, _ plan.TaskID) bool { return room(m) },
		func(*load, plan.TaskID) bool { return true },
	} {
		for _, t := range stateful {
			for placed[t] < a.goal.Standbys {
				best := a.bestForStandby(t, pass)
				if best == nil {
					break
				}
				best.standbys = append(best.standbys, Standby{Task: t})
				best.has[t] = true
				best.replicas++
				placed[t]++
			}
		}
	}
}

// bestForStandby picks the suitable member with the least to restore for t's next standby. Ties go to the least loaded member.
func (a *assignment) bestForStandby(t plan.TaskID, suits func(*load, plan.TaskID) bool) *load {
	canTake := func(m *load) bool { return !m.has[t] && suits(m, t) }
	return a.pick(canTake, func(x, y *load) bool {
		byStandbys := cmp.Compare(x.replicas*y.Capacity, y.replicas*x.Capacity)
		return cmp.Or(cmp.Compare(a.lag(x, t), a.lag(y, t)), byStandbys, compareLoads(x, y)) < 0
	})
}
