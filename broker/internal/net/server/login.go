package server

import (
	"crypto/tls"
	"encoding/binary"
	"errors"
	"fmt"
	"net"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/broker/internal/access/limit"
	"github.com/leatlog/leat/broker/internal/access/login"
	"github.com/leatlog/leat/internal/kafka/wire"
)

// maxLoginRequests is enough for two ApiVersions requests, the handshake and the longest exchange.
const maxLoginRequests = 8

var errNoLogin = errors.New("the client did not log in: set its security.protocol to that of the listener")

// trustedConn is an in-process connection for a client that has already been authenticated elsewhere.
type trustedConn interface{ Principal() string }

// tlsConn closes without sending TLS's close_notify alert, which could block for seconds. Frames are length-prefixed,
// so the client can still detect truncation.
type tlsConn struct{ *tls.Conn }

func (c tlsConn) Close() error { return c.NetConn().Close() }

// secure prepares a new connection for the login that its listener requires.
func (c *conn) secure() {
	policy := c.server.cfg.Logins[c.info.Listener]
	if trusted, ok := c.socket.(trustedConn); ok {
		c.info.Principal = trusted.Principal()
	} else if policy != nil {
		c.session = &session{policy: policy, client: c.info.RemoteAddr, socket: login.Socket{Conn: c.socket}}
		if policy.TLS != nil {
			c.socket = tlsConn{tls.Server(&c.session.socket, policy.TLS)}
		}
	}
}

// logIn runs the TLS handshake and SASL, and sets the principal. The reader calls it first. Until it
// returns, the connection has no buffer, and the handler sees only its ApiVersions requests.
func (c *conn) logIn() error {
	s := c.session
	if s == nil {
		return nil
	}
	err := s.socket.Guard(c.ctx, s.policy.Gate, login.HandshakeBytes+s.policy.MessageBytes, func(ticket *login.Ticket) (err error) {
		secured, ok := c.socket.(tlsConn)
		if !ok {
			return c.sasl(&s.socket, ticket)
		}
		if err := secured.Handshake(); err != nil {
			return fmt.Errorf("TLS handshake: %w", err)
		}
		if chain := secured.ConnectionState().PeerCertificates; len(chain) > 0 && s.policy.ByCertificate() {
			s.user, err = s.policy.Rules.User(chain[0])
			if err == nil {
				s.report(nil)
			}
		} else if len(s.policy.Mechanisms) > 0 {
			err = c.sasl(secured, ticket)
		}
		return err
	})
	if s.socket.Failed(err) {
		s.report(err)
	}
	if err == nil && s.user != "" {
		c.mu.Lock()
		c.info.Principal = login.Principal(s.user)
		c.mu.Unlock()
	}
	return err
}

// sasl answers requests until the client has logged in. It reads nothing beyond them.
func (c *conn) sasl(socket net.Conn, ticket *login.Ticket) error {
	s := c.session
	bare := false // after SaslHandshake version 0, messages have no header
	for range maxLoginRequests {
		frame, err := limit.ReadFrame(socket, s.policy.MessageBytes, login.ErrTooMuch)
		if err != nil {
			return err
		}
		if err := ticket.Work(); err != nil { // the frame may have come from the TLS buffer, without a socket read
			return err
		}
		var out []byte
		if bare {
			reply := s.authenticate(&kmsg.SASLAuthenticateRequest{SASLAuthBytes: frame}, ticket).SASLAuthBytes
			if s.err != nil {
				return s.err // this old framing can't carry an error, so just close the connection
			}
			out = append(binary.BigEndian.AppendUint32(nil, uint32(len(reply))), reply...)
		} else {
			request, response, err := c.answerBeforeLogin(frame, ticket)
			if err != nil {
				return err
			}
			if out, err = wire.AppendResponse(nil, request, &response); err != nil {
				return err
			}
			bare = kmsg.Key(request.Key) == kmsg.SASLHandshake && request.Version == 0
		}
		if _, err := socket.Write(out); err != nil {
			return err
		}
		if s.err != nil || s.user != "" {
			return s.err
		}
	}
	return errNoLogin
}

func (c *conn) answerBeforeLogin(frame []byte, ticket *login.Ticket) (request *wire.Request, response wire.Response, err error) {
	s := c.session
	if len(frame) < wire.HeaderPrefix {
		return nil, response, errTooSmall
	}
	switch key := kmsg.Key(wire.PeekKey(frame)); {
	case s.exchange == nil && (key == kmsg.ApiVersions || key == kmsg.SASLHandshake):
	case s.exchange != nil && key == kmsg.SASLAuthenticate:
	default:
		return nil, response, fmt.Errorf("unexpected %s request: %w", key.Name(), errNoLogin)
	}
	if request, err = c.server.cfg.Table.Decode(frame); err != nil {
		return nil, response, err
	}
	switch body := request.Body.(type) {
	case *kmsg.SASLHandshakeRequest:
		response.Body = s.handshake(body)
	case *kmsg.SASLAuthenticateRequest:
		response.Body = s.authenticate(body, ticket)
	default:
		// Give the handler a copy of the connection info. It assumes that the principal never changes, but the login is about
		// to set it.
		request.Conn = &wire.Conn{ID: c.info.ID, RemoteAddr: c.info.RemoteAddr, Listener: c.info.Listener, Principal: login.Anonymous}
		answered := make(chan wire.Response, 1)
		c.server.cfg.Handle(ticket.Context, request, func(r wire.Response) { answered <- r })
		response = <-answered
	}
	return request, response, nil
}
