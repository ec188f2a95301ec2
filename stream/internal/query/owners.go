package query

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/leatlog/leat/internal/engine/assign"
	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/health/status"
	"github.com/leatlog/leat/internal/security/httpguard"
	"github.com/leatlog/leat/stream/report"
)

const (
	// lookupGap is the least time between two lookups of the group's members, however many queries are waiting.
	lookupGap = 100 * time.Millisecond
	// lookupWait limits how long one attempt of a query waits for a lookup.
	lookupWait = 2 * time.Second
)

// SetOwners sets the query addresses of the tasks.
func (q *Service) SetOwners(owners []assign.Owner) {
	addresses := make(map[plan.TaskID]string)
	for _, o := range owners {
		for _, id := range o.Tasks {
			addresses[id] = hostPort(o.Address)
		}
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	q.owners = addresses
}

func hostPort(published string) string { return strings.TrimPrefix(published, status.TLSPrefix) }

// ownerElsewhere returns the query address of a task that does not run in this process.
func (q *Service) ownerElsewhere(id plan.TaskID) string {
	q.mu.RLock()
	defer q.mu.RUnlock()
	if address := q.owners[id]; address != q.address {
		return address
	}
	return "" // the task has left this process, and its new owner isn't known yet
}

// askOwner sends a request to the process that runs its task. address is where the last assignment put the task, or "".
//
// If that process doesn't answer, the group's description may explain why. The owner may have a port that this process
// can never reach. Or it may be a static member, which can restart on another port without a new assignment.
func (q *Service) askOwner(ctx context.Context, address string, req Request) (Page, error) {
	page, err := q.follow(ctx, address, req)
	if !errors.Is(err, errMoving) && !errors.Is(err, errUnreachable) {
		return page, err
	}
	var self, owner status.Process
	for _, p := range q.currentMembers(ctx) {
		if p.ID == q.cfg.Process() {
			self = p
		} else if slices.Contains(p.Tasks, req.Task.String()) {
			owner = p
		}
	}
	if self.Role != status.Serving || owner.ID == "" {
		return page, err
	}
	current := hostPort(owner.Address)
	agreesOnTLS := q.cfg.Port.Published(current) == owner.Address // a published address has a prefix for TLS
	switch {
	case current == "":
		return page, fmt.Errorf("%w: its owner has no query port: set Config.Query.Listen in all processes", &report.NotOwnerError{Task: req.Task})
	case !agreesOnTLS:
		return page, fmt.Errorf("stream: query at %s: only one of the two processes uses TLS: set Config.Query.KeyStore in all processes", current)
	case current != address:
		q.mu.Lock()
		q.owners[req.Task] = current
		q.mu.Unlock()
		return q.follow(ctx, current, req)
	case errors.Is(err, errUnreachable) && httpguard.IsLoopback(current) && !onSameMachine(self, owner):
		return page, fmt.Errorf("stream: task %s runs on %s, but its query port %s is only open to that machine: "+
			"set Config.Query.Token in all processes", req.Task, owner.Host, current)
	}
	return page, err
}

func onSameMachine(a, b status.Process) bool {
	return a.Host == b.Host || (httpguard.IsLoopback(a.Host) && httpguard.IsLoopback(b.Host))
}

// currentMembers returns the app's processes, or nil during a rebalance or an outage.
func (q *Service) currentMembers(ctx context.Context) []status.Process {
	ctx, cancel := context.WithTimeout(ctx, lookupWait)
	defer cancel()
	members, err := q.members.Fresh(ctx)
	if err != nil {
		return nil // the query's original error is more useful, and outages are reported elsewhere
	}
	return members
}

func (q *Service) describeMembers(ctx context.Context) (members []status.Process, err error) {
	group, err := q.cfg.Client.DescribeGroup(ctx, q.cfg.App)
	if err != nil || group.State != "Stable" {
		return nil, err
	}
	for _, m := range group.Members {
		members = append(members, status.ProcessOf(group.Group, m))
	}
	return members, nil
}
