package query

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"time"

	"github.com/leatlog/leat/stream/internal/health/status"
)

// This file lets a superseded process find a serving process's HTTP port, to which package program forwards its requests.
// The requests don't go through the query port, because access to that port must not allow anybody to call handlers.

const (
	entrancePath = "/entrance"
	// entranceTimeout limits the wait for one process. A deleted pod's address may not answer at all.
	entranceTimeout = 2 * time.Second
	// noEntrance is the reason that a process gives if it will never have an entrance.
	noEntrance = "no-entrance"
)

// Entrance is where a process accepts forwarded HTTP requests.
type Entrance struct {
	// Port is on the same host as the query port.
	Port string `json:"port"`
	// Key shows that a request comes from a process with access to the query port.
	Key string `json:"key"`
}

func (q *Service) entrance(w http.ResponseWriter, _ *http.Request) {
	if q.cfg.Entrance == nil {
		q.refuse(w, http.StatusNotFound, noEntrance, "the other version has no HTTP port")
		return
	}
	entrance, err := q.cfg.Entrance()
	switch {
	case err != nil:
		q.refuse(w, http.StatusServiceUnavailable, "", err.Error())
	case q.IsSuperseded():
		q.fail(w, errOtherVersion)
	default:
		q.answer(w, http.StatusOK, entrance)
	}
}

// EntranceConn is a connection to an [Entrance].
type EntranceConn struct {
	net.Conn
	Key string
}

// DialEntrance connects to any serving process's entrance. It waits out rebalances and stopping processes until ctx ends.
func (q *Service) DialEntrance(ctx context.Context) (EntranceConn, error) {
	return Retry(ctx, func() (EntranceConn, error) {
		if t := q.currentTenure(); !t.isSuperseded || t.census.Serving == 0 {
			return EntranceConn{}, errors.New("the other version has no process left")
		}
		contact, err := q.anyContact(ctx)
		if err != nil {
			return EntranceConn{}, err
		}
		conn, err := q.dialEntranceOf(ctx, contact)
		refused, isRefused := errors.AsType[*status.Error](err)
		isPermanent := isRefused && (refused.Reason == noEntrance || refused.Reason == "denied" || refused.Reason == "withheld")
		if err == nil || isPermanent {
			return conn, err
		}
		q.directory.doubt()
		return conn, fmt.Errorf("%w: %w", errNoEntrance, err)
	})
}

func (q *Service) dialEntranceOf(ctx context.Context, p status.Process) (EntranceConn, error) {
	ctx, cancel := context.WithTimeout(ctx, entranceTimeout)
	defer cancel()
	host, _, err := net.SplitHostPort(hostPort(p.Address))
	if err != nil {
		return EntranceConn{}, err
	}
	p.Address = q.cfg.Port.Published(hostPort(p.Address)) // another member must not be able to turn TLS off
	var entrance Entrance
	if err := q.client.Get(ctx, p, entrancePath, nil, &entrance); err != nil {
		return EntranceConn{}, err
	}
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", net.JoinHostPort(host, entrance.Port))
	return EntranceConn{conn, entrance.Key}, err
}
