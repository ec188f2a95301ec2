package metadata

import (
	"bytes"
	"fmt"
	"slices"

	"github.com/leatlog/leat/internal/kafka/scram"
)

// CredentialChange sets a user's SCRAM credential for one mechanism (KIP-554). It contains secrets, so use [Redact]
// before exposing its encoded form.
type CredentialChange struct {
	typed
	User string `json:"user"`
	scram.Credential
}

// CredentialRemovedChange deletes a credential. Deleting a user's last credential deletes the user.
type CredentialRemovedChange struct {
	typed
	User      string          `json:"user"`
	Mechanism scram.Mechanism `json:"mechanism"`
}

func (*CredentialChange) kind() string        { return "credential" }
func (*CredentialRemovedChange) kind() string { return "credential-removed" }

type credentialKey struct {
	user      string
	mechanism scram.Mechanism
}

func (c *CredentialChange) apply(a *applier) error {
	if !c.Mechanism.Valid() {
		return fmt.Errorf("%w: SCRAM mechanism %d", ErrVersion, c.Mechanism)
	}
	a.credentials.set(credentialKey{c.User, c.Mechanism}, c.Credential)
	return nil
}

func (c *CredentialRemovedChange) apply(a *applier) error {
	if _, ok := a.next.Credential(c.User, c.Mechanism); !ok {
		return fmt.Errorf("%w: user %.40q has no credential for %s", ErrInconsistent, c.User, c.Mechanism)
	}
	a.credentials.remove(credentialKey{c.User, c.Mechanism})
	return nil
}

func (i *Image) Credential(user string, m scram.Mechanism) (scram.Credential, bool) {
	return i.credentials.get(credentialKey{user, m})
}

func (i *Image) CredentialCount() int { return i.credentials.count }

// Users returns the names of the users that have a credential, sorted.
func (i *Image) Users() []string {
	var names []string
	for key := range i.credentials.all {
		names = append(names, key.user)
	}
	slices.Sort(names)
	return slices.Compact(names)
}

func (i *Image) appendCredentials(cs []Change) []Change {
	for _, user := range i.Users() {
		for _, m := range scram.Mechanisms {
			if c, ok := i.Credential(user, m); ok {
				cs = append(cs, &CredentialChange{User: user, Credential: c})
			}
		}
	}
	return cs
}

// secretMembers are the JSON fragments that precede secret values. They can't occur inside a JSON string, where
// quotes are escaped.
var secretMembers = []string{`,"salt":"`, `,"stored_key":"`, `,"server_key":"`}

// Redact overwrites the secrets in encoded entries or a snapshot, and reports whether it found any. Each secret
// becomes an empty string padded with spaces, so that no lengths change.
func Redact(data []byte) (changed bool) {
	for _, member := range secretMembers {
		for _, rest, found := bytes.Cut(data, []byte(member)); found; _, rest, found = bytes.Cut(rest, []byte(member)) {
			for n, b := range rest {
				rest[n] = ' '
				if b == '"' {
					break
				}
			}
			copy(rest, `"`)
			changed = true
		}
	}
	return changed
}
