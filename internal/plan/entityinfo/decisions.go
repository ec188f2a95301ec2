package entityinfo

import (
	"crypto/sha256"
	"encoding/base64"
)

// Decision describes what an event-sourced entity did with a message. Its fields become metric labels, so they
// contain only names that the program defines.
type Decision struct {
	// Kind is "command", "event", "outcome", "timeout" or "result", and Type the stored name of the type of the message.
	Kind string `json:"kind"`
	Type string `json:"type"`
	// Result is one of the result constants below, or the error code if the message was refused for another reason.
	Result string `json:"result"`
	// Error is the stored type name of the rejection, if any.
	Error string `json:"error,omitempty"`
}

// Some values of [Decision.Kind].
const (
	CommandKind = "command"
	TimeoutKind = "timeout"
	ResultKind  = "result"
)

// Some values of [Decision.Result]. Repeated is a retried message, which receives its original outcome. Cancelled is
// a timeout that was removed before it fired. CallFailed means that the entity has handled a call that was rejected
// or abandoned.
const (
	Accepted   = "accepted"
	Rejected   = "rejected"
	Repeated   = "repeated"
	Parked     = "parked"
	Cancelled  = "cancelled"
	CallFailed = "call-failed"
)

// HasEnded reports whether the decision is the end of a command, a call or a timeout.
func (d Decision) HasEnded() bool {
	isOwn := d.Kind == CommandKind || d.Kind == ResultKind || d.Kind == TimeoutKind
	return isOwn && d.Result != Repeated && d.Result != Parked
}

// EndedWell reports whether a command was accepted, a call has succeeded, or a timeout was cancelled before it fired.
func (d Decision) EndedWell() bool {
	if d.Kind == TimeoutKind {
		return d.Result == Cancelled
	}
	return d.Result == Accepted
}

// Decisions counts the messages of an entity.
type Decisions map[Decision]DecisionCount

// DecisionCount counts messages. If they weren't accepted, Reason holds the most recent reason.
type DecisionCount struct {
	Messages uint64
	Reason   string
}

// DefaultCorrelation returns the correlation ID for a command that was sent without one. This ID isn't stored in the
// command's record, so the console has to compute it too.
func DefaultCorrelation(entity, key, id string) string { return Digest(entity, key, id) }

// Digest returns a short, collision-resistant hash of parts. Digests are stored, so the function must not change.
func Digest(parts ...string) string {
	all := make([]byte, 0, 256)
	for _, part := range parts {
		all = append(append(all, part...), 0)
	}
	sum := sha256.Sum256(all)
	return base64.RawURLEncoding.EncodeToString(sum[:15])
}
