package personal

import (
	"bytes"
	"crypto/aes"
	"crypto/cipher"
	"crypto/hkdf"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"strings"
	"unicode/utf8"

	"github.com/leatlog/leat/internal/plan/entityinfo"
)

// Data is an encrypted value of type T that belongs to a person. Use it for fields in commands, events and states.
// Only a [Vault] can create or decrypt it. The zero Data holds no value.
//
// Data values can be compared with ==. They are equal if they belong to the same person and their plaintexts have the
// same JSON. The text and JSON form is "sealed1.<ciphertext>.<person>", or "" for the zero value.
type Data[T any] struct {
	// This field exposes T to reflection, so that the deploy check notices when T changes.
	_    [0]*T `leat:"sealed"`
	text string
}

// Person returns the person's ID, which is not encrypted. It returns "" for the zero value.
func (d Data[T]) Person() string {
	person, _, _ := split(d.text)
	return person
}

// String returns the encrypted text.
func (d Data[T]) String() string { return d.text }

// MarshalText implements encoding.TextMarshaler.
func (d Data[T]) MarshalText() ([]byte, error) { return []byte(d.text), nil }

// UnmarshalText implements encoding.TextUnmarshaler. It refuses text that is not encrypted, so that a request cannot put plain
// text into the field by mistake.
func (d *Data[T]) UnmarshalText(text []byte) error {
	if _, _, ok := split(string(text)); !ok && len(text) > 0 {
		return errors.New("personal: the value is not sealed: decode it into its own type, and pass it to Vault.Seal") // don't quote the plaintext
	}
	d.text = string(text)
	return nil
}

const (
	prefix = entityinfo.SealedPrefix
	// secretSize is the size of a person's secret in bytes.
	secretSize = 32
	// The standard AES-GCM nonce and tag sizes.
	nonceSize, tagSize = 12, 16
	// Values are padded to a multiple of this many bytes, to hide their exact length.
	padding = 32
	// maxPerson is the maximum length of a person's ID in bytes.
	maxPerson = 1024
)

var encoding = base64.RawURLEncoding.Strict()

// split parses a Data's text form, and reports whether it is valid.
func split(text string) (person string, sealed []byte, ok bool) {
	rest, hasPrefix := strings.CutPrefix(text, prefix)
	encoded, person, _ := strings.Cut(rest, ".")
	sealed, err := encoding.DecodeString(encoded)
	if !hasPrefix || err != nil || len(sealed) < nonceSize+padding+tagSize || checkPerson(person) != nil {
		return "", nil, false
	}
	return person, sealed, true
}

func checkPerson(person string) error {
	if person == "" || len(person) > maxPerson || !utf8.ValidString(person) {
		return fmt.Errorf("personal: the id of a person has %d bytes: use 1 to %d bytes of valid UTF-8", len(person), maxPerson)
	}
	return nil
}

// secret is a person's master key, from which the encryption key and the nonce key are derived.
type secret [secretSize]byte

func (s *secret) derive() (aead cipher.AEAD, nonceKey []byte, err error) {
	keys, err := hkdf.Expand(sha256.New, s[:], "leat personal data 1", 64)
	if err != nil {
		return nil, nil, err
	}
	block, err := aes.NewCipher(keys[:32])
	if err != nil {
		return nil, nil, err
	}
	aead, err = cipher.NewGCM(block)
	return aead, keys[32:], err
}

// seal encrypts JSON with AES-256-GCM, and returns the result in Data's text form.
//
// The nonce is an HMAC of the value, which makes encryption deterministic. A retried request must produce the same
// command, even in another process, or it would be refused for reusing a command ID. GCM is insecure if two different
// values share a nonce, but with a 96-bit HMAC and a key per person, that is no more likely than with random nonces.
func (s *secret) seal(person string, value []byte) (string, error) {
	aead, nonceKey, err := s.derive()
	if err != nil {
		return "", err
	}
	value = append(value, bytes.Repeat([]byte{' '}, (padding-len(value)%padding)%padding)...) // JSON ignores spaces
	mac := hmac.New(sha256.New, nonceKey)
	mac.Write(value)
	nonce := mac.Sum(nil)[:nonceSize:nonceSize]
	return prefix + encoding.EncodeToString(aead.Seal(nonce, nonce, value, []byte(person))) + "." + person, nil
}

// open decrypts the sealed bytes returned by split, and returns the JSON plaintext.
func (s *secret) open(person string, sealed []byte) ([]byte, error) {
	aead, _, err := s.derive()
	if err != nil {
		return nil, err
	}
	return aead.Open(nil, sealed[:nonceSize], sealed[nonceSize:], []byte(person))
}
