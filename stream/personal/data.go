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
)

// Data is an encrypted value of type T that belongs to a person. Use it as a field of commands, events and states. Only a [Vault]
// can create and read it. The zero value means that there is no value.
//
// Data can be compared with ==. Two of them are equal if they have the same person and their values have the same JSON.
// As text, also in JSON, it looks like "sealed1.<ciphertext>.<person>", and the zero value is "".
type Data[T any] struct {
	// This lets the plan of an app notice a change of T.
	_    [0]*T `leat:"sealed"`
	text string
}

// Person returns the id of the person, which is not encrypted. It returns "" for the zero value.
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
		return errors.New("personal: the value is not sealed: decode it into its own type, and pass it to Vault.Seal") // the text may be personal
	}
	d.text = string(text)
	return nil
}

const (
	prefix = "sealed1."
	// secretSize is the size of the secret of a person in bytes.
	secretSize = 32
	// nonceSize and tagSize are those of AES-GCM.
	nonceSize, tagSize = 12, 16
	// padding hides the exact length of a value: it is filled up to a multiple of this many bytes.
	padding = 32
	// maxPerson limits the id of a person, in bytes.
	maxPerson = 1024
)

var encoding = base64.RawURLEncoding.Strict()

// split returns the parts of the text of a Data, and reports whether it is valid.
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

// secret is the key of a person. The keys for the cipher and for the nonces are derived from it.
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

// seal encrypts JSON with AES-256-GCM, and returns the text of a Data.
//
// The nonce is an HMAC of the value and not random. A request that is repeated, perhaps to another process, must become the same
// command, or else its id would be refused as that of another one. GCM is broken by two different values with one nonce. With
// 96 bits and a key for each person, that is as unlikely as with random nonces.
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

// open returns the JSON of the sealed bytes that split has returned.
func (s *secret) open(person string, sealed []byte) ([]byte, error) {
	aead, _, err := s.derive()
	if err != nil {
		return nil, err
	}
	return aead.Open(nil, sealed[:nonceSize], sealed[nonceSize:], []byte(person))
}
