package client

import (
	"context"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// dialTimeout bounds connecting, the TLS handshake and the login.
const dialTimeout = 10 * time.Second

// dial opens a connection and encrypts it if the configuration says so.
func (cfg Config) dial(ctx context.Context, network, address string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	dial := cfg.Dialer
	if dial == nil {
		dial = new(net.Dialer).DialContext
	}
	if cfg.hangs != nil {
		dial = cfg.hangs.guard(dial)
	}
	conn, err := dial(ctx, network, address)
	if err != nil || cfg.TLS == nil {
		return conn, err
	}
	config := cfg.TLS
	if config.ServerName == "" {
		host, _, err := net.SplitHostPort(address)
		if err != nil {
			return nil, errors.Join(err, conn.Close())
		}
		config = config.Clone()
		config.ServerName = host
	}
	encrypted := tls.Client(conn, config)
	if err := encrypted.HandshakeContext(ctx); err != nil {
		return nil, errors.Join(fmt.Errorf("TLS: %w", err), conn.Close())
	}
	return encrypted, nil
}

// LoggedIn returns a dialer for other libraries that speak the Kafka protocol. Its connections are encrypted and logged in. If a login
// expires (KIP-368), the broker closes the connection and the library opens a new one.
func (cfg Config) LoggedIn() Dialer {
	if cfg.SASL == nil {
		return cfg.dial
	}
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := cfg.dial(ctx, network, address)
		if err != nil {
			return nil, explain(err)
		}
		if err := cfg.logIn(ctx, conn, address); err != nil {
			return nil, errors.Join(explain(err), conn.Close())
		}
		return conn, nil
	}
}

// logIn authenticates a connection (KIP-152).
func (cfg Config) logIn(ctx context.Context, conn net.Conn, address string) error {
	selection := kmsg.NewPtrSASLHandshakeRequest()
	selected := kmsg.NewPtrSASLHandshakeResponse()
	selection.Version = 1
	selection.Mechanism = cfg.SASL.Name()
	if err := errors.Join(exchange(conn, selection, selected), codeError(selected.ErrorCode)); err != nil {
		return err
	}
	session, message, err := cfg.SASL.Authenticate(ctx, address)
	for done := false; err == nil && (!done || len(message) > 0); {
		req := kmsg.NewPtrSASLAuthenticateRequest()
		req.Version = 1
		req.SASLAuthBytes = message
		resp := kmsg.NewPtrSASLAuthenticateResponse()
		if err = exchange(conn, req, resp); err == nil {
			err = messageError(resp.ErrorCode, resp.ErrorMessage)
		}
		message = nil
		if err == nil && !done {
			done, message, err = session.Challenge(resp.SASLAuthBytes)
		}
	}
	return err
}

// exchange sends a request and reads the response. It only supports versions whose headers have no tagged fields.
func exchange(conn net.Conn, req kmsg.Request, resp kmsg.Response) error {
	if err := conn.SetDeadline(time.Now().Add(dialTimeout)); err != nil {
		return err
	}
	if _, err := conn.Write(kmsg.NewRequestFormatter(kmsg.FormatterClientID("leat")).AppendRequest(nil, req, 0)); err != nil {
		return err
	}
	var head [8]byte // length and correlation id
	if _, err := io.ReadFull(conn, head[:]); err != nil {
		return err
	}
	size := binary.BigEndian.Uint32(head[:4])
	if size < 4 || size > 1<<20 {
		return errNotKafka
	}
	body := make([]byte, size-4)
	if _, err := io.ReadFull(conn, body); err != nil {
		return err
	}
	resp.SetVersion(req.GetVersion())
	if err := resp.ReadFrom(body); err != nil {
		return fmt.Errorf("%w: %w", errNotKafka, err)
	}
	return conn.SetDeadline(time.Time{})
}

var errNotKafka = errors.New("the server does not speak the Kafka protocol, or expects TLS")
