package client

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// ErrAccess means that a broker is reachable, but the TLS handshake or SASL login failed. The settings are wrong, so
// retrying won't help.
var ErrAccess = errors.New("client: no access")

// refused returns an [ErrAccess] that says what to do.
func refused(err error, advice string) error { return fmt.Errorf("%w: %s: %w", ErrAccess, advice, err) }

// explain wraps permanent TLS and SASL failures in an [ErrAccess] with advice. It returns other errors unchanged.
func explain(err error) error {
	if errors.Is(err, ErrAccess) {
		return err
	}
	if _, ok := errors.AsType[*tls.CertificateVerificationError](err); ok {
		return refused(err, "cannot verify the broker's certificate: "+
			"trust the authority that signed it "+"(Config.TLS, or ssl.truststore.location), and use a host name that it contains")
	}
	if _, ok := errors.AsType[tls.RecordHeaderError](err); ok {
		return refused(err, withoutTLS)
	}
	if op, ok := errors.AsType[*net.OpError](err); ok && op.Op == "remote error" && !strings.Contains(err.Error(), "internal error") { // a TLS alert
		return refused(err, "the broker refuses the TLS connection: it may need a client certificate that it trusts (Config.TLS, or ssl.keystore.location)")
	}
	switch {
	case errors.Is(err, kerr.SaslAuthenticationFailed):
		return refused(err, "the login was rejected: check the user name and the password, or the token (Config.SASL, or sasl.jaas.config)")
	case errors.Is(err, kerr.UnsupportedSaslMechanism):
		return refused(err, "the broker does not offer this SASL mechanism: use another one (Config.SASL, or sasl.mechanism)")
	case errors.Is(err, kerr.IllegalSaslState):
		return refused(err, "the broker expects no login at this port: use the port for SASL, or remove the login")
	}
	return err
}

// withoutTLS is the advice if a server does not understand TLS.
const withoutTLS = "the broker does not expect TLS at this port: use the port for TLS, or turn TLS off"

// diagnose finds out why a broker closed a connection before its first response. If the cause is a TLS mismatch or a
// missing login, it returns an [ErrAccess]. Otherwise the broker may just be shutting down, and diagnose returns err.
func (c *Client) diagnose(ctx context.Context, err error) error {
	if !errors.Is(err, io.EOF) && !errors.Is(err, io.ErrUnexpectedEOF) && !strings.Contains(err.Error(), "tls alert") {
		return err
	}
	for _, address := range c.cfg.Bootstrap {
		handshake := kmsg.NewPtrSASLHandshakeRequest()
		offered := kmsg.NewPtrSASLHandshakeResponse()
		handshake.Version = 1
		if c.cfg.SASL == nil && c.cfg.ask(ctx, address, handshake, offered) == nil && len(offered.SupportedMechanisms) > 0 {
			return fmt.Errorf("%w: the broker expects a login: set Config.SASL, or sasl.mechanism and sasl.jaas.config; it offers %s",
				ErrAccess, strings.Join(offered.SupportedMechanisms, ", "))
		}
		other := c.cfg
		other.TLS = nil
		if c.cfg.TLS == nil {
			other.TLS = &tls.Config{InsecureSkipVerify: true} // only to find out whether the server understands TLS
		}
		refusal := other.ask(ctx, address, kmsg.NewPtrApiVersionsRequest(), kmsg.NewPtrApiVersionsResponse())
		alert, ok := errors.AsType[*net.OpError](refusal)
		switch {
		case refusal == nil && c.cfg.TLS != nil:
			return fmt.Errorf("%w: %s", ErrAccess, withoutTLS)
		case refusal == nil, c.cfg.TLS == nil && ok && alert.Op == "remote error":
			return fmt.Errorf("%w: the broker expects TLS: set Config.TLS, or security.protocol to SSL or SASL_SSL", ErrAccess)
		}
	}
	return err
}

// ask sends one request on a new connection.
func (cfg Config) ask(ctx context.Context, address string, req kmsg.Request, resp kmsg.Response) error {
	conn, err := cfg.dial(ctx, "tcp", address)
	if err != nil {
		return err
	}
	defer conn.Close()
	return exchange(conn, req, resp)
}
