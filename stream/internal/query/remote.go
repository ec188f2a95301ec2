package query

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/health/status"
	"github.com/leatlog/leat/stream/report"
)

const (
	// maxRedirects limits how often a query follows a task that has moved.
	maxRedirects = 3
	// maxAnswerBytes limits a response. The last row of a page can exceed pageBytes.
	maxAnswerBytes = 256 << 20
)

// follow sends a request to the owner of its task, beginning with the process at address, which is "" if none is known.
func (q *Service) follow(ctx context.Context, address string, req Request) (Page, error) {
	if req.Here && address != "" {
		return Page{}, &report.NotOwnerError{Task: req.Task, Address: address}
	}
	for redirects := 0; address != "" && redirects <= maxRedirects; redirects++ {
		p, err := q.remote(ctx, address, req)
		moved, ok := errors.AsType[*report.NotOwnerError](err)
		if !ok {
			return p, err
		}
		address = moved.Address
	}
	return Page{}, fmt.Errorf("%w: task %s", errMoving, req.Task)
}

// remote sends a request to another process.
func (q *Service) remote(ctx context.Context, address string, req Request) (p Page, err error) {
	if req.seam != nil {
		if err := req.seam.slots.Acquire(ctx, 1); err != nil {
			return p, err
		}
		defer req.seam.slots.Release(1)
	}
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
	case isCertificateError(err):
		return p, fmt.Errorf("stream: query of task %s: %w: check Config.Query.KeyStore and Query.TrustStore in all processes", req.Task, err)
	case err != nil:
		return p, fmt.Errorf("%w: task %s: %w", errUnreachable, req.Task, err)
	}
	defer func() { _ = resp.Body.Close() }()
	answer, err := io.ReadAll(io.LimitReader(resp.Body, maxAnswerBytes))
	if err != nil {
		return p, fmt.Errorf("%w: task %s: %w", errUnreachable, req.Task, err)
	}
	if to, err := resp.Location(); err == nil && resp.StatusCode == http.StatusTemporaryRedirect {
		return p, &report.NotOwnerError{Task: req.Task, Address: to.Host}
	}
	if resp.StatusCode != http.StatusOK {
		return p, refusal(req.Task, address, resp.StatusCode, answer)
	}
	if err := json.Unmarshal(answer, &p); err != nil {
		return p, fmt.Errorf("%w: task %s at %s: %w", errUnreachable, req.Task, address, err)
	}
	return p, nil
}

// isCertificateError reports whether one side of a TLS connection has rejected the other.
func isCertificateError(err error) bool {
	if network, ok := errors.AsType[*net.OpError](err); ok {
		return network.Op == "remote error" // how crypto/tls reports an alert
	}
	return errors.As(err, new(*tls.CertificateVerificationError))
}

// refusal converts an error response to an error.
func refusal(task plan.TaskID, address string, code int, answer []byte) error {
	var said status.Error
	if err := json.Unmarshal(answer, &said); err != nil {
		if code >= http.StatusInternalServerError { // a proxy can't reach the owner
			return fmt.Errorf("%w: task %s: status %d at %s", errUnreachable, task, code, address)
		}
		return fmt.Errorf("stream: query of task %s: status %d at %s: check that a process of this app uses the address, "+
			"and that all processes agree on Config.Query", task, code, address)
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
	return fmt.Errorf("stream: query at %s: status %d: %s", address, code, said.Message)
}
