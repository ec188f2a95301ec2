package query

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"

	"github.com/leatlog/leat/internal/security/httpguard"
	"github.com/leatlog/leat/stream/internal/health/status"
	"github.com/leatlog/leat/stream/report"
)

// errNoContact means that the app has serving processes, but that this process can never reach their query ports.
var errNoContact = errors.New("the other version has no query port that is open to this process: set Config.Query.Token in all processes")

// askAnyMember sends a request to one of the serving processes, which redirects it to the owner. A process of another
// version can't look up the owner itself, because it numbers its tasks differently.
func (q *Service) askAnyMember(ctx context.Context, req Request) (Page, error) {
	began := q.currentTenure()
	contact, err := q.anyContact(ctx)
	if errors.Is(err, errNoContact) {
		return Page{}, fmt.Errorf("%w: %w", &report.NotOwnerError{Task: req.Task}, err)
	}
	if err != nil {
		return Page{}, err
	}
	// A deleted pod's address doesn't refuse connections. So don't wait for a timeout if the group has changed meanwhile.
	unchanged, cancel := q.until(ctx, func(t tenure) bool { return t != began })
	defer cancel()
	page, err := q.follow(unchanged, hostPort(contact.Address), req)
	if err != nil {
		q.directory.doubt()
	}
	if errors.Is(err, context.Canceled) && ctx.Err() == nil {
		return page, fmt.Errorf("%w: task %s", errMoving, req.Task)
	}
	return page, err
}

// anyContact returns a random serving process.
func (q *Service) anyContact(ctx context.Context) (status.Process, error) {
	var self status.Process
	var serving []status.Process
	for _, p := range q.directory.get(ctx).members {
		if p.ID == q.cfg.Process() {
			self = p
		} else if p.Role == status.Serving {
			serving = append(serving, p)
		}
	}
	if len(serving) == 0 {
		q.directory.doubt()
		return status.Process{}, fmt.Errorf("%w: the app is rebalancing, or no process serves it", errMoving)
	}
	reachable := slices.DeleteFunc(serving, func(p status.Process) bool {
		isElsewhere := self.ID != "" && !onSameMachine(self, p)
		return p.Address == "" || (isElsewhere && httpguard.IsLoopback(hostPort(p.Address)))
	})
	if len(reachable) == 0 {
		return status.Process{}, errNoContact
	}
	return reachable[rand.IntN(len(reachable))], nil
}
