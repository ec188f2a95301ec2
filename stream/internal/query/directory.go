package query

import (
	"context"
	"sync"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/health/status"
	"github.com/leatlog/leat/stream/internal/process/coalesce"
)

const (
	// While queries fail, a process repeats its lookup after gapPerMember for each member, but at least leastGap. A
	// description grows with the group, so a fixed gap would make the coordinator's load grow with the group's square.
	leastGap, gapPerMember = 100 * time.Millisecond, 10 * time.Millisecond
	// lookupWait limits how long one attempt of a query waits for a lookup.
	lookupWait = 2 * time.Second
)

// roster lists an app's processes and their tasks, as of one description of the group. It is immutable.
type roster struct {
	members []status.Process
	owners  map[string]status.Process // by task
	// isCurrent is unset if the group may have changed since, because the last lookup met a rebalance or an outage.
	isCurrent bool
}

func newRoster(group *client.GroupDescription) roster {
	r := roster{owners: map[string]status.Process{}, isCurrent: true}
	for _, m := range group.Members {
		p := status.ProcessOf(group.Group, m)
		r.members = append(r.members, p)
		for _, task := range p.Tasks {
			r.owners[task] = p
		}
	}
	return r
}

// ownerOf returns the process that runs a task, or the zero value.
func (r roster) ownerOf(id plan.TaskID) status.Process { return r.owners[id.String()] }

// member returns the process with an ID, or the zero value.
func (r roster) member(id string) status.Process {
	for _, p := range r.members {
		if p.ID == id {
			return p
		}
	}
	return status.Process{}
}

// directory caches the description of the app's group. It is safe for concurrent use.
//
// An assignment names only the process's own tasks, so the directory is how queries find the others. It describes the
// group only when a query needs it: once after each assignment, and again if a query has failed. The group can't be
// described during a rebalance or an outage. The previous roster then stays in use, since most tasks don't move.
type directory struct {
	describe func(context.Context) (*client.GroupDescription, error)
	lookups  *coalesce.Requests[struct{}]

	mu     sync.Mutex
	roster roster
	// assignments counts the calls of expire. lookedUpAt is when the last lookup ended, or zero if an assignment has
	// arrived since that lookup began.
	assignments int
	lookedUpAt  time.Time
	isDoubted   bool
	// groupSize is the last known number of members. Unlike the roster, it is also updated during a rebalance.
	groupSize int
}

func newDirectory(describe func(context.Context) (*client.GroupDescription, error)) *directory {
	d := &directory{describe: describe}
	d.lookups = coalesce.New(0, func(ctx context.Context) (struct{}, error) {
		if d.isDue() { // the previous lookup may have been enough
			d.lookUp(ctx)
		}
		return struct{}{}, nil
	})
	return d
}

// get returns the roster, after a lookup if one is due. The roster is empty until a lookup has succeeded.
func (d *directory) get(ctx context.Context) roster {
	if d.isDue() {
		d.awaitLookup(ctx)
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.roster
}

// expire makes the next call of get describe the group. Call it for each assignment.
func (d *directory) expire() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.assignments++
	d.lookedUpAt = time.Time{}
	d.roster.isCurrent = false
}

// doubt makes get describe the group again, as soon as the gap after the last lookup has passed.
func (d *directory) doubt() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.isDoubted = true
}

func (d *directory) close() { d.lookups.Close() }

func (d *directory) isDue() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	gap := max(leastGap, time.Duration(d.groupSize)*gapPerMember)
	return d.lookedUpAt.IsZero() || (d.isDoubted && time.Since(d.lookedUpAt) >= gap)
}

// awaitLookup waits for a lookup. If the coordinator doesn't answer in time, the lookup counts as failed, so that
// further queries use the previous roster without waiting.
func (d *directory) awaitLookup(ctx context.Context) {
	limited, cancel := context.WithTimeout(ctx, lookupWait)
	defer cancel()
	if _, err := d.lookups.Fresh(limited); err == nil || ctx.Err() != nil {
		return
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.lookedUpAt = time.Now()
	d.isDoubted = false
	d.roster.isCurrent = false
}

// lookUp describes the group. It doesn't return an error, because the query's own error is more useful, and outages
// are reported elsewhere.
func (d *directory) lookUp(ctx context.Context) {
	d.mu.Lock()
	assignments := d.assignments
	d.mu.Unlock()
	group, err := d.describe(ctx)
	var found roster
	if err == nil && group.State == "Stable" {
		found = newRoster(group)
	}

	d.mu.Lock()
	defer d.mu.Unlock()
	if err == nil {
		d.groupSize = len(group.Members)
	}
	if d.assignments != assignments {
		return // the description may be older than the new assignment
	}
	d.lookedUpAt = time.Now()
	d.isDoubted = false
	d.roster.isCurrent = false
	if found.isCurrent {
		d.roster = found
	}
}
