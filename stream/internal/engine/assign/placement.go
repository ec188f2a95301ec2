package assign

import (
	"fmt"
	"maps"
	"slices"

	"github.com/leatlog/leat/internal/plan"
)

// Placement maps the tasks of a process to the indexes of its workers.
type Placement map[plan.TaskID]int

// Tasks returns the tasks in order.
func (p Placement) Tasks() []plan.TaskID { return slices.SortedFunc(maps.Keys(p), CompareTasks) }

// Change describes the transition from one placement to the next. Tasks can move between workers, so all workers must
// finish revoking before any of them opens a task.
type Change struct {
	Next Placement
	// Revoke and Open hold sorted task lists, indexed by worker.
	Revoke, Open [][]plan.TaskID
	// GivesUp is set if a task leaves the process. The process must then rejoin the group, so that the task can be
	// reassigned.
	GivesUp bool
}

// Place distributes tasks evenly over workers, and moves as few as possible. Tasks for which reopen reports true are
// revoked and opened even if they stay.
func (p Placement) Place(tasks []plan.TaskID, workers int, reopen func(plan.TaskID) bool) Change {
	members := make([]Member, workers)
	for i := range members {
		members[i].ID = fmt.Sprintf("%06d", i)
	}
	for _, id := range p.Tasks() {
		members[p[id]].Owned = append(members[p[id]].Owned, id)
	}
	c := Change{Next: make(Placement, len(tasks)), Revoke: make([][]plan.TaskID, workers), Open: make([][]plan.TaskID, workers)}
	for w, share := range Assign(tasks, members) { // sorted by ID, and so by worker
		for _, id := range share.Tasks {
			c.Next[id] = w
			if at, had := p[id]; !had || at != w || reopen(id) {
				c.Open[w] = append(c.Open[w], id)
			}
		}
	}
	for _, id := range p.Tasks() {
		to, stays := c.Next[id]
		if !stays || slices.Contains(c.Open[to], id) {
			c.Revoke[p[id]] = append(c.Revoke[p[id]], id)
		}
		c.GivesUp = c.GivesUp || !stays
	}
	return c
}
