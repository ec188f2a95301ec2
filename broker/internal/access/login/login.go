// Package login authenticates clients by their certificates or with SASL. A [Gate]
// limits what clients can cost until then.
//
// The errors of this package are for the log of the broker. They never contain a password or token.
// Clients must not see them, because they reveal which users exist.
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

// The mechanisms besides those of package scram.
const (
	Plain       = "PLAIN"
	OAuthBearer = "OAUTHBEARER"
)

// Anonymous is the principal of clients that have not logged in.
const Anonymous = "User:ANONYMOUS"

// Policy holds the TLS and SASL settings of one listener. It is safe for concurrent use, and its fields
// must not change.
type Policy struct {
	TLS   *tls.Config // with GetConfigForClient; nil for no encryption
	Rules Rules       // for client certificates
	// CertificateSuffices means that a client with a certificate does not use SASL.
	CertificateSuffices bool

	Mechanisms []string // empty for no SASL
	Credential func(user string, m scram.Mechanism) (scram.Credential, bool)
	Tokens     *Tokens       // required for OAUTHBEARER
	Session    time.Duration // after which a client must log in again (KIP-368); 0 for never

	Gate         *Gate
	MessageBytes int           // maximum size of a request during a login
	FailureDelay time.Duration // before a client learns that its login has failed
	// Report is called for each attempt to log in, concurrently.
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
	User      string // unchecked input of the client if Err is set
	Err       error
}

// Exchange is the server's side of one SASL login.
type Exchange struct {
	Mechanism string
	// User is only a claim of the client until Done is true.
	User    string
	Done    bool
	Expires time.Time // of the token; zero for a password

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

// Step returns the reply to a message of the client. An error ends the exchange.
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

// checkUser checks a name from a certificate or a token, because it reaches logs and terminals.
func checkUser(name string) error {
	if name == "" || len(name) > 1024 || !utf8.ValidString(name) || strings.ContainsFunc(name, unicode.IsControl) {
		return fmt.Errorf("invalid user name %.100q: it must be 1 to 1024 bytes of UTF-8 without control characters", name)
	}
	return nil
}
