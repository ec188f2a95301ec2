package server

import (
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/broker/internal/access/login"
	"github.com/leatlog/leat/internal/kafka/wire"
)

var errExpired = errors.New("the session expired and the client did not log in again: see connections.max.reauth.ms")

// session is a connection's authentication state. It needs no lock, because a connection handles one request at a
// time.
type session struct {
	policy *login.Policy
	client net.Addr
	socket login.Socket

	user      string          // "" before the first login; it never changes afterwards
	mechanism string          // the mechanism used for the first login
	expires   time.Time       // zero for never
	exchange  *login.Exchange // in progress
	err       error           // why the connection must close
}

// report reports the outcome of a login. The first error ends the session.
func (s *session) report(err error) {
	if s.err != nil {
		return
	}
	s.err = err
	attempt := login.Attempt{Client: s.client, Mechanism: s.mechanism, User: s.user, Err: err}
	if s.exchange != nil {
		attempt.Mechanism = s.exchange.Mechanism
		attempt.User = s.exchange.User
	}
	s.policy.Report(attempt)
}

func (s *session) handshake(request *kmsg.SASLHandshakeRequest) *kmsg.SASLHandshakeResponse {
	response := request.ResponseKind().(*kmsg.SASLHandshakeResponse)
	response.SupportedMechanisms = s.policy.Mechanisms
	s.exchange = s.policy.Begin(request.Mechanism)
	if s.exchange == nil {
		response.ErrorCode = kerr.UnsupportedSaslMechanism.Code
		s.report(fmt.Errorf("mechanism %.40q is not in sasl.enabled.mechanisms", request.Mechanism))
	}
	return response
}

// authenticate performs the next step of the SASL exchange. On failure, it sleeps for the policy's FailureDelay
// before returning.
func (s *session) authenticate(request *kmsg.SASLAuthenticateRequest, ticket *login.Ticket) *kmsg.SASLAuthenticateResponse {
	response := request.ResponseKind().(*kmsg.SASLAuthenticateResponse)
	e := s.exchange
	reply, err := e.Step(request.SASLAuthBytes)
	changesIdentity := e.User != s.user || e.Mechanism != s.mechanism
	if e.Done && s.user != "" && changesIdentity {
		err = fmt.Errorf("the connection logged in as %q with %s, and cannot change either", s.user, s.mechanism)
	}
	if err != nil {
		s.report(err)
		ticket.Pause()
		_ = login.Sleep(ticket.Context, s.policy.FailureDelay)
		response.ErrorCode = kerr.SaslAuthenticationFailed.Code
		response.ErrorMessage = new("Authentication failed: invalid credentials with SASL mechanism " + e.Mechanism)
		return response
	}
	response.SASLAuthBytes = reply
	if e.Done {
		s.user = e.User
		s.mechanism = e.Mechanism
		s.expires = e.Expires
		s.exchange = nil
		now := time.Now()
		if limit := now.Add(s.policy.Session); s.policy.Session > 0 && (s.expires.IsZero() || limit.Before(s.expires)) {
			s.expires = limit
		}
		if !s.expires.IsZero() {
			response.SessionLifetimeMillis = max(s.expires.Sub(now).Milliseconds(), 1)
		}
		s.report(nil)
	}
	return response
}

// intercept handles re-authentication requests (KIP-368), and closes the connection if any other request arrives
// after the session has expired. It reports whether it handled the request.
func (s *session) intercept(p *pending) bool {
	if s.expires.IsZero() {
		return false
	}
	var response kmsg.Response
	switch key := kmsg.Key(p.request.Key); {
	case s.err != nil:
	case s.exchange == nil && key == kmsg.SASLHandshake && p.request.Version > 0:
		response = s.handshake(p.request.Body.(*kmsg.SASLHandshakeRequest))
	case s.exchange != nil && key == kmsg.SASLAuthenticate:
		response = s.reauthenticate(p)
	case p.arrived.After(s.expires):
		s.report(errExpired)
	default:
		return false
	}
	p.respond(wire.Response{Body: response, Close: s.err != nil})
	return true
}

// reauthenticate performs a SASL step on an established connection, under the same resource limits as a first login.
// It returns nil if a limit is exceeded.
func (s *session) reauthenticate(p *pending) kmsg.Response {
	if p.request.Size > s.policy.MessageBytes {
		s.report(login.ErrTooMuch)
		return nil
	}
	ticket, err := s.policy.Gate.Await(p.conn.ctx, s.client)
	if err == nil {
		defer ticket.Leave()
		err = ticket.Work()
	}
	if err != nil {
		s.report(err)
		return nil
	}
	return s.authenticate(p.request.Body.(*kmsg.SASLAuthenticateRequest), ticket)
}
