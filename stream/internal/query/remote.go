package query

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/leatlog/leat/internal/engine/assign"
	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/engine/status"
	"github.com/leatlog/leat/stream/report"
)

const (
	// maxRedirects limits how often a query follows a task that has moved.
	maxRedirects = 3
	// maxAnswerBytes limits a response. The last row of a page can exceed pageBytes.
	maxAnswerBytes = 256 << 20
)

// SetOwners sets the query addresses of the tasks.
func (q *Service) SetOwners(owners []assign.Owner) {
	addresses := make(map[plan.TaskID]string)
	for _, o := range owners {
		for _, id := range o.Tasks {
			addresses[id] = strings.TrimPrefix(o.Address, status.TLSPrefix)
		}
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	q.owners = addresses
}

// ownerElsewhere returns the query address of a task that does not run in this process.
func (q *Service) ownerElsewhere(id plan.TaskID) string {
	q.mu.RLock()
	defer q.mu.RUnlock()
	if address := q.owners[id]; address != q.address {
		return address
	}
	return "" // it has left this process, and the new owner is not known yet
}

// follow sends a request to the owner of its task, beginning with the process at address.
func (q *Service) follow(ctx context.Context, address string, req Request) (Page, error) {
	for range maxRedirects + 1 {
		p, err := q.remote(ctx, address, req)
		next := ""
		if moved, ok := errors.AsType[*report.NotOwnerError](err); ok {
			next = moved.Address
		} else if errors.Is(err, ErrUnreachable) && q.cfg.Static {
			next = q.lookUpOwner(ctx, req.Task, address)
		}
		if next == "" || next == address {
			return p, err
		}
		address = next
	}
	return Page{}, &report.NotOwnerError{Task: req.Task}
}

// lookUpOwner asks the group for the address of a task's owner, which does not answer at the former one. A static member restarts
// without a new assignment, but can have another port then. It returns "" if it has asked within the last second.
func (q *Service) lookUpOwner(ctx context.Context, id plan.TaskID, former string) string {
	if now := time.Now().Unix(); q.lookedUp.Swap(now) == now {
		return ""
	}
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	group, err := q.cfg.Client.DescribeGroup(ctx, q.cfg.App)
	if err != nil {
		return "" // the query fails with its own error
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, m := range group.Members {
		p := status.ProcessOf(group.Group, m)
		for task, address := range q.owners {
			if address == former && slices.Contains(p.Tasks, task.String()) {
				q.owners[task] = strings.TrimPrefix(p.Address, status.TLSPrefix)
			}
		}
	}
	return q.owners[id]
}

// remote sends a request to another process.
func (q *Service) remote(ctx context.Context, address string, req Request) (p Page, err error) {
	body, err := json.Marshal(req)
	if err != nil {
		return p, fmt.Errorf("stream: query: %w", err)
	}
	// The local configuration decides whether to use TLS, so that another member cannot turn it off.
	resp, err := q.client.Do(ctx, http.MethodPost, q.cfg.Port.Published(address), rowsPath, body)
	switch {
	case ctx.Err() != nil:
		if err == nil {
			_ = resp.Body.Close()
		}
		return p, ctx.Err()
	case err != nil:
		return p, fmt.Errorf("%w: task %s: %w", ErrUnreachable, req.Task, err)
	}
	defer func() { _ = resp.Body.Close() }()
	answer, err := io.ReadAll(io.LimitReader(resp.Body, maxAnswerBytes))
	if err != nil {
		return p, fmt.Errorf("%w: task %s: %w", ErrUnreachable, req.Task, err)
	}
	if to, err := resp.Location(); err == nil && resp.StatusCode == http.StatusTemporaryRedirect {
		return p, &report.NotOwnerError{Task: req.Task, Address: to.Host}
	}
	if resp.StatusCode != http.StatusOK {
		return p, refusal(req.Task, address, resp.Status, answer)
	}
	if err := json.Unmarshal(answer, &p); err != nil {
		return p, fmt.Errorf("%w: task %s at %s: %w", ErrUnreachable, req.Task, address, err)
	}
	return p, nil
}

// refusal returns the error in a response.
func refusal(task plan.TaskID, address, code string, answer []byte) error {
	var said status.Error
	if err := json.Unmarshal(answer, &said); err != nil {
		return fmt.Errorf("%w: task %s: %s at %s: check that a process of this app uses the address", ErrUnreachable, task, code, address)
	}
	for _, known := range queryReasons {
		switch {
		case known.reason != said.Reason:
		case known.err == report.ErrNotOwner:
			return &report.NotOwnerError{Task: task}
		default:
			return fmt.Errorf("%w: at %s: %s", known.err, address, said.Message)
		}
	}
	return fmt.Errorf("stream: query at %s: %s: %s", address, code, said.Message)
}
