package entityinfo

import (
	"crypto/sha256"
	"encoding/base64"
)

// Decision describes what an event-sourced entity has done with a message. Its fields are the labels of a metric, so they have only
// names from the program.
type Decision struct {
	// Kind is "command", "event", "outcome", "timeout" or "result", and Type the stored name of the type of the message.
	Kind string `json:"kind"`
	Type string `json:"type"`
	// Result is one of the constants below, or the code of another refusal.
	Result string `json:"result"`
	// Error is the stored name of the type of a rejection, or "".
	Error string `json:"error,omitempty"`
}

// Three kinds of a [Decision].
const (
	CommandKind = "command"
	TimeoutKind = "timeout"
	ResultKind  = "result"
)

// Some results of a [Decision]. A repeated message is a retry, which gets its first outcome again. A cancelled one is a timeout that a decision
// has removed before it fired. CallFailed is for the result of a call that was rejected or given up, once the entity has handled it.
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

// DecisionCount is a number of messages, and the reason for which the last of them was not accepted.
type DecisionCount struct {
	Messages uint64
	Reason   string
}

// DefaultCorrelation returns the correlation id of a command that has none. The record of the command lacks it, so the console computes it, too.
func DefaultCorrelation(entity, key, id string) string {
	sum := sha256.Sum256([]byte(entity + "\x00" + key + "\x00" + id + "\x00"))
	return base64.RawURLEncoding.EncodeToString(sum[:15])
}
