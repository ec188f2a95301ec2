package certs

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/rs/zerolog"
)

// Store provides TLS configurations backed by [Files]. It rereads the files for new connections, so certificates can
// be replaced without a restart. Open connections aren't affected. A Store is safe for concurrent use and doesn't
// need to be closed.
type Store struct {
	own     *Watched[tls.Certificate] // nil without a key store
	trusted *Watched[*x509.CertPool]  // nil without a trust store
}

// Open loads the files. Later reloads are logged to logger.
func Open(files Files, logger zerolog.Logger) (s *Store, err error) {
	s = &Store{}
	if files.KeyStore != "" {
		// If the key and certificate share a file, read it only once. Otherwise a renewal could pair the old certificate with
		// the new key.
		names := slices.Compact([]string{files.KeyStore, cmp.Or(files.Key, files.KeyStore)})
		s.own, err = Watch(logger, parseKeyStore, names...)
		if err != nil {
			return nil, err
		}
	}
	if files.TrustStore != "" {
		s.trusted, err = Watch(logger, parseTrustStore, files.TrustStore)
		if err != nil {
			return nil, err
		}
	}
	return s, nil
}

func parseKeyStore(contents [][]byte) (tls.Certificate, error) {
	pair, err := tls.X509KeyPair(contents[0], contents[len(contents)-1])
	if err != nil {
		return pair, fmt.Errorf("%w: use a certificate and its unencrypted private key in PEM format, as `leat cert` creates them", err)
	}
	return pair, nil
}

func parseTrustStore(contents [][]byte) (*x509.CertPool, error) {
	pool := x509.NewCertPool()
	if !pool.AppendCertsFromPEM(contents[0]) {
		return nil, errors.New("no certificate found: add the certificate of an authority in PEM format")
	}
	return pool, nil
}

// Expiry returns when the certificate in the key store expires. The store must have a key store.
func (s *Store) Expiry() time.Time { return s.own.Get().Leaf.NotAfter }

func (s *Store) certificates() []tls.Certificate {
	if s.own == nil {
		return nil
	}
	return []tls.Certificate{s.own.Get()}
}

// Server returns a server configuration for TLS 1.2 and 1.3 that picks up changes to the files. The caller may set
// other fields before the first handshake.
func (s *Store) Server(clients tls.ClientAuthType) *tls.Config {
	base := &tls.Config{MinVersion: tls.VersionTLS12, ClientAuth: clients,
		// Disable session resumption if clients use certificates. It could admit a client whose CA has since been removed
		// from the trust store.
		SessionTicketsDisabled: clients != tls.NoClientCert}
	base.GetConfigForClient = func(*tls.ClientHelloInfo) (*tls.Config, error) {
		c := base.Clone()
		// ClientCAs must not be nil, which would trust the system roots.
		c.Certificates = s.certificates()
		c.ClientCAs = x509.NewCertPool()
		if s.trusted != nil {
			c.ClientCAs = s.trusted.Get()
		}
		return c, nil
	}
	return base
}

// Client returns a client configuration based on the files' current contents. Call it for each connection to pick up
// changes.
func (s *Store) Client() *tls.Config {
	c := &tls.Config{MinVersion: tls.VersionTLS12, Certificates: s.certificates()}
	if s.trusted != nil {
		c.RootCAs = s.trusted.Get()
	}
	return c
}

// Node returns the configuration for both ends of inter-node connections. It picks up changes to the files.
//
// The peer must present a trusted certificate with [NodeUnit]. Host names aren't checked, because all nodes have the
// same rights and their addresses can change. Node returns an error if this node's own certificate would be rejected.
func (s *Store) Node() (*tls.Config, error) {
	if s.own == nil || s.trusted == nil {
		return nil, errors.New("a node needs both a key store and a trust store")
	}
	if err := s.verifyNode(s.own.Get().Certificate, nil); err != nil {
		return nil, err
	}
	return &tls.Config{
		MinVersion:           tls.VersionTLS13,
		GetCertificate:       func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return new(s.own.Get()), nil },
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return new(s.own.Get()), nil },
		// verifyNode replaces the standard verification on both ends. Session resumption would bypass it, so tickets are
		// disabled.
		VerifyPeerCertificate: s.verifyNode, InsecureSkipVerify: true, ClientAuth: tls.RequireAnyClientCert, SessionTicketsDisabled: true,
	}, nil
}

// verifyNode checks that a non-empty certificate chain is trusted and belongs to a node.
func (s *Store) verifyNode(chain [][]byte, _ [][]*x509.Certificate) error {
	options := x509.VerifyOptions{Roots: s.trusted.Get(), Intermediates: x509.NewCertPool()}
	var leaf *x509.Certificate
	for i, der := range chain {
		c, err := x509.ParseCertificate(der)
		switch {
		case err != nil:
			return err
		case i == 0:
			leaf = c
		default:
			options.Intermediates.AddCert(c)
		}
	}
	if !isNode(leaf) {
		return fmt.Errorf("certificate %.200q is not a node certificate, because it lacks OU=%s: create one with `leat cert node`", leaf.Subject, NodeUnit)
	}
	if _, err := leaf.Verify(options); err != nil {
		return fmt.Errorf("certificate %.200q: %w", leaf.Subject, err)
	}
	return nil
}
