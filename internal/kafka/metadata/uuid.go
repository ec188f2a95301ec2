package metadata

import (
	"encoding/base64"
	"fmt"
	"io"
)

// UUID identifies a topic, a cluster or a broker incarnation. As in Kafka, its text form is 22 characters of unpadded
// URL-safe base64.
type UUID [16]byte

// IsZero reports whether the UUID is unset.
func (u UUID) IsZero() bool { return u == UUID{} }

func (u UUID) String() string { return base64.RawURLEncoding.EncodeToString(u[:]) }

// ParseUUID reads the text form.
func ParseUUID(s string) (UUID, error) {
	var u UUID
	if len(s) != base64.RawURLEncoding.EncodedLen(len(u)) {
		return u, fmt.Errorf("uuid %.40q: want 22 characters of URL-safe base64, got %d", s, len(s))
	}
	if _, err := base64.RawURLEncoding.Decode(u[:], []byte(s)); err != nil {
		return UUID{}, fmt.Errorf("uuid %.40q: %w", s, err)
	}
	return u, nil
}

// NewUUID returns a version 4 UUID from 16 random bytes. It tries again if the text form would
// start with a dash, because command lines would take it for an option.
func NewUUID(random io.Reader) (UUID, error) {
	for {
		var u UUID
		if _, err := io.ReadFull(random, u[:]); err != nil {
			return UUID{}, fmt.Errorf("create a uuid: %w", err)
		}
		u[6] = u[6]&0x0f | 0x40
		u[8] = u[8]&0x3f | 0x80
		if u.String()[0] != '-' {
			return u, nil
		}
	}
}

func (u UUID) MarshalText() ([]byte, error) {
	return base64.RawURLEncoding.AppendEncode(nil, u[:]), nil
}

func (u *UUID) UnmarshalText(text []byte) (err error) {
	*u, err = ParseUUID(string(text))
	return err
}
