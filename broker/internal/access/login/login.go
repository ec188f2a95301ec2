// Package login authenticates clients with TLS certificates or SASL. A [Gate] limits the resources that
// unauthenticated clients can consume.
//
// This package's errors are meant for the broker's log, and never contain a password or token. Don't send them to
// clients, because they reveal which users exist.
package login

import (
	"crypto/tls"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/leatlog/leat/internal/kafka/scram"
)

// SASL mechanism names. The SCRAM mechanisms are defined in package scram.
const (
	Plain       = "PLAIN"
	OAuthBearer = "OAUTHBEARER"
)

// Anonymous is the principal of clients that have not logged in.
const Anonymous = "User:ANONYMOUS"

// Policy holds the TLS and SASL settings of one listener. It is safe for concurrent use, and its fields
// must not change.
type Policy struct {
	TLS   *tls.Config // must set GetConfigForClient; nil disables encryption
	Rules Rules       // for client certificates
	// CertificateSuffices means that a client with a certificate does not use SASL.
	CertificateSuffices bool

	Mechanisms []string // empty for no SASL
	Credential func(user string, m scram.Mechanism) (scram.Credential, bool)
	Tokens     *Tokens       // required for OAUTHBEARER
	Session    time.Duration // how often a client must reauthenticate (KIP-368); 0 means never

	Gate         *Gate
	MessageBytes int           // maximum size of a request during a login
	FailureDelay time.Duration // delay before a failed login is reported to the client
	// Report is called for each login attempt, possibly concurrently.
	Report func(Attempt)
}

// Required reports whether every client must log in. The policy may be nil.
func (p *Policy) Required() bool {
	return p != nil && (len(p.Mechanisms) > 0 || p.requiresCertificate())
}

func (p *Policy) requiresCertificate() bool {
	return p.TLS != nil && p.TLS.ClientAuth == tls.RequireAndVerifyClientCert
}

// ByCertificate reports whether a client certificate determines the user.
func (p *Policy) ByCertificate() bool { return len(p.Mechanisms) == 0 || p.CertificateSuffices }

// Passwords reports whether clients can log in with a password.
func (p *Policy) Passwords() bool {
	return slices.ContainsFunc(p.Mechanisms, func(m string) bool { return m != OAuthBearer })
}

// Attempt is the outcome of a login.
type Attempt struct {
	Client    net.Addr
	Mechanism string // "" if the client has not chosen a supported one
	User      string // untrusted client input if Err is set
	Err       error
}

// Exchange is the server's side of one SASL login.
type Exchange struct {
	Mechanism string
	// User is the name that the client claims. It is unverified until Done is true.
	User    string
	Done    bool
	Expires time.Time // when the token expires; zero for a password

	policy *Policy
	next   func(message string) (reply string, err error)
}

// Begin starts an exchange. It returns nil if the mechanism is not enabled.
func (p *Policy) Begin(mechanism string) *Exchange {
	if !slices.Contains(p.Mechanisms, mechanism) {
		return nil
	}
	e := &Exchange{Mechanism: mechanism, policy: p}
	switch mechanism {
	case Plain:
		e.next = e.plain
	case OAuthBearer:
		e.next = e.bearer
	default:
		e.next = e.scramFirst
	}
	return e
}

// Step handles one client message and returns the reply. An error ends the exchange.
func (e *Exchange) Step(message []byte) ([]byte, error) {
	step := e.next
	e.next = nil
	if step == nil {
		return nil, errMalformed
	}
	reply, err := step(string(message))
	e.Done = err == nil && e.next == nil
	return []byte(reply), err
}

// Principal returns the principal of a user.
func Principal(user string) string { return "User:" + user }

// checkUser checks that a user name from a certificate or token is safe to write to logs and terminals.
func checkUser(name string) error {
	if name == "" || len(name) > 1024 || !utf8.ValidString(name) || strings.ContainsFunc(name, unicode.IsControl) {
		return fmt.Errorf("invalid user name %.100q: it must be 1 to 1024 bytes of UTF-8 without control characters", name)
	}
	return nil
}
