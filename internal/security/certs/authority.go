// Package certs creates certificates, and configures TLS from PEM files that can change while a
// program runs.
//
// A key store is one file with a private key and its certificate, as in Kafka (KIP-651). One rename
// replaces both, so a reader never sees a key with the wrong certificate.
package certs

import (
	"cmp"
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"net"
	"slices"
	"time"
)

// NodeUnit is the organizational unit (OU) in the subject of a node's certificate. It distinguishes node certificates
// from user certificates issued by the same authority.
const NodeUnit = "leat-node"

const (
	year = 365 * 24 * time.Hour
	// clockSkew is how far certificates are backdated, to allow for slow clocks.
	clockSkew = time.Hour
)

// Authority is a certificate authority. It is safe for concurrent use.
type Authority struct {
	certificate *x509.Certificate
	key         crypto.PrivateKey
	keyStore    []byte
}

// NewAuthority creates an authority that is valid for ten years.
func NewAuthority() (*Authority, error) {
	keyStore, err := sign(nil, &x509.Certificate{
		// Use a unique name, because a trust store holds both the old and the new authority during a rotation.
		Subject: pkix.Name{CommonName: "Leat CA " + rand.Text()[:8]}, NotAfter: time.Now().Add(10 * year),
		IsCA: true, MaxPathLenZero: true, KeyUsage: x509.KeyUsageCertSign,
	})
	if err != nil {
		return nil, err
	}
	return ParseAuthority(keyStore)
}

// ParseAuthority loads an authority from the PEM data returned by [Authority.KeyStore].
func ParseAuthority(keyStore []byte) (*Authority, error) {
	pair, err := tls.X509KeyPair(keyStore, keyStore)
	if err != nil {
		return nil, err
	}
	if !pair.Leaf.IsCA {
		return nil, fmt.Errorf("%q is not a certificate authority", pair.Leaf.Subject)
	}
	return &Authority{pair.Leaf, pair.PrivateKey, keyStore}, nil
}

// KeyStore returns the private key and the certificate of the authority as PEM.
func (a *Authority) KeyStore() []byte { return a.keyStore }

// TrustStore returns the certificate of the authority as PEM.
func (a *Authority) TrustStore() []byte { return encode("CERTIFICATE", a.certificate.Raw) }

// Request describes a certificate.
type Request struct {
	// Name is the common name. The subject of a user is CN=Name.
	Name string
	// Node adds [NodeUnit] to the subject.
	Node bool
	// Hosts are DNS names and IP addresses. Without any, a user's certificate cannot identify a server.
	Hosts []string
	// Valid is the certificate's lifetime. It defaults to one year, and is capped at the authority's own expiry.
	Valid time.Duration
}

// RequestOf returns the request that renews the certificate in a key store.
func RequestOf(keyStore []byte) (Request, error) {
	pair, err := tls.X509KeyPair(keyStore, keyStore)
	if err != nil {
		return Request{}, err
	}
	r := Request{Name: pair.Leaf.Subject.CommonName, Node: isNode(pair.Leaf), Hosts: pair.Leaf.DNSNames}
	for _, ip := range pair.Leaf.IPAddresses {
		r.Hosts = append(r.Hosts, ip.String())
	}
	return r, nil
}

func isNode(c *x509.Certificate) bool { return slices.Contains(c.Subject.OrganizationalUnit, NodeUnit) }

// Issue creates a private key and a certificate, and returns them as a key store.
func (a *Authority) Issue(r Request) ([]byte, error) {
	left := time.Until(a.certificate.NotAfter)
	if left <= 0 {
		return nil, errors.New("the certificate authority has expired: create a new one")
	}
	c := &x509.Certificate{Subject: pkix.Name{CommonName: r.Name}, NotAfter: time.Now().Add(min(cmp.Or(r.Valid, year), left)),
		KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}}
	if r.Node {
		c.Subject.OrganizationalUnit = []string{NodeUnit}
	}
	if r.Node || len(r.Hosts) > 0 {
		c.ExtKeyUsage = append(c.ExtKeyUsage, x509.ExtKeyUsageServerAuth)
	}
	for _, host := range r.Hosts {
		if ip := net.ParseIP(host); ip != nil {
			c.IPAddresses = append(c.IPAddresses, ip)
		} else {
			c.DNSNames = append(c.DNSNames, host)
		}
	}
	return sign(a, c)
}

// sign generates a key, signs c for it, and returns both as a key store. If a is nil, the certificate is self-signed.
func sign(a *Authority, c *x509.Certificate) ([]byte, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, err
	}
	if a == nil {
		a = &Authority{certificate: c, key: key}
	}
	c.NotBefore = time.Now().Add(-clockSkew)
	c.BasicConstraintsValid = true
	certificate, err := x509.CreateCertificate(rand.Reader, c, a.certificate, key.Public(), a.key)
	if err != nil {
		return nil, err
	}
	private, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return nil, err
	}
	return append(encode("PRIVATE KEY", private), encode("CERTIFICATE", certificate)...), nil
}

func encode(kind string, der []byte) []byte {
	return pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der})
}
