// Package scram derives and verifies SCRAM credentials (RFC 5802, RFC 7677).
package scram

import (
	"crypto/hmac"
	"crypto/pbkdf2"
	"crypto/sha256"
	"crypto/sha512"
	"crypto/subtle"
	"hash"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// Mechanism identifies a credential's hash function, numbered as in KIP-554.
type Mechanism int8

const (
	SHA256 Mechanism = 1
	SHA512 Mechanism = 2
)

// Mechanisms are all valid mechanisms.
var Mechanisms = []Mechanism{SHA256, SHA512}

// The range of iteration counts that Kafka allows.
const (
	MinIterations = 4096
	MaxIterations = 16384
)

// MaxUserBytes is the maximum length of a user name.
const MaxUserBytes = 255

// ValidUser reports whether a name is short UTF-8 text without control characters.
func ValidUser(name string) bool {
	return name != "" && len(name) <= MaxUserBytes && utf8.ValidString(name) && !strings.ContainsFunc(name, unicode.IsControl)
}

// Named returns the mechanism with the given SASL name.
func Named(name string) (Mechanism, bool) {
	for _, m := range Mechanisms {
		if m.String() == name {
			return m, true
		}
	}
	return 0, false
}

// Valid reports whether the mechanism exists.
func (m Mechanism) Valid() bool { return m == SHA256 || m == SHA512 }

// String returns the SASL name.
func (m Mechanism) String() string {
	switch m {
	case SHA256:
		return "SCRAM-SHA-256"
	case SHA512:
		return "SCRAM-SHA-512"
	}
	return "UNKNOWN"
}

func (m Mechanism) hash() hash.Hash {
	if m == SHA256 {
		return sha256.New()
	}
	return sha512.New()
}

func (m Mechanism) sum(data []byte) []byte {
	h := m.hash()
	h.Write(data)
	return h.Sum(nil)
}

func (m Mechanism) sign(key []byte, text string) []byte {
	h := hmac.New(m.hash, key)
	h.Write([]byte(text))
	return h.Sum(nil)
}

// Upsertion is what a client sends to set a password (KIP-554).
type Upsertion = kmsg.AlterUserSCRAMCredentialsRequestUpsertion

// Salt hashes a password, which takes milliseconds. Like Kafka, it does not normalize the password.
func (m Mechanism) Salt(user, password string, salt []byte, iterations int32) (Upsertion, error) {
	salted, err := pbkdf2.Key(m.hash, password, salt, int(iterations), m.hash().Size())
	return Upsertion{Name: user, Mechanism: int8(m), Iterations: iterations, Salt: salt, SaltedPassword: salted}, err
}

// Credential is what a broker stores instead of a password. It isn't enough to log in with, but it must be kept
// secret because it allows offline password guessing.
type Credential struct {
	Mechanism  Mechanism `json:"mechanism"`
	Iterations int32     `json:"iterations"`
	Salt       []byte    `json:"salt"`
	StoredKey  []byte    `json:"stored_key"`
	ServerKey  []byte    `json:"server_key"`
}

// NewCredential returns the credential for a salted password. It shares no memory with u.
func NewCredential(u Upsertion) Credential {
	m := Mechanism(u.Mechanism)
	return Credential{Mechanism: m, Iterations: u.Iterations, Salt: append([]byte{}, u.Salt...),
		StoredKey: m.sum(m.sign(u.SaltedPassword, "Client Key")), ServerKey: m.sign(u.SaltedPassword, "Server Key")}
}

// Matches reports whether the credential was derived from the password.
func (c Credential) Matches(password string) bool {
	u, err := c.Mechanism.Salt("", password, c.Salt, c.Iterations)
	return err == nil && hmac.Equal(NewCredential(u).StoredKey, c.StoredKey)
}

// Verify checks a client's proof against the exchanged messages, and returns the server's signature.
func (c Credential) Verify(messages string, proof []byte) (signature []byte, ok bool) {
	key := c.Mechanism.sign(c.StoredKey, messages)
	if len(proof) != len(key) {
		return nil, false
	}
	subtle.XORBytes(key, key, proof)
	if !hmac.Equal(c.Mechanism.sum(key), c.StoredKey) {
		return nil, false
	}
	return c.Mechanism.sign(c.ServerKey, messages), true
}
