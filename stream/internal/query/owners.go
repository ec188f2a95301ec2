package query

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/security/httpguard"
	"github.com/leatlog/leat/stream/internal/health/status"
	"github.com/leatlog/leat/stream/report"
)

func hostPort(published string) string { return strings.TrimPrefix(published, status.TLSPrefix) }

// ownerElsewhere returns the last known query address of a task that does not run in this process, or "".
func (q *Service) ownerElsewhere(ctx context.Context, id plan.TaskID) string {
	address := hostPort(q.directory.get(ctx).ownerOf(id).Address)
	if address == "" || address == q.address { // the task may have left this process for an owner that isn't known yet
		q.directory.doubt()
		return ""
	}
	return address
}

// askOwner sends a request to the process that runs its task.
//
// If that process doesn't answer, the group's description may explain why. The owner may have a port that this process
// can never reach. Or it may be a static member, which can restart on another port without a new assignment.
func (q *Service) askOwner(ctx context.Context, req Request) (Page, error) {
	address := q.ownerElsewhere(ctx, req.Task)
	page, err := q.follow(ctx, address, req)
	if !errors.Is(err, errMoving) && !errors.Is(err, errUnreachable) {
		return page, err
	}
	q.directory.doubt()
	group := q.directory.get(ctx)
	self := group.member(q.cfg.Process())
	owner := group.ownerOf(req.Task)
	if !group.isCurrent || self.Role != status.Serving || owner.ID == "" || owner.ID == self.ID {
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
