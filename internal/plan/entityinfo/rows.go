package entityinfo

import (
	"encoding/json"
	"strings"
	"time"

	"github.com/leatlog/leat/internal/kafka/record"
)

// This file defines the rows in an entity's stores. Package eventsource writes them, and deploys, imports, replays and
// the console read them. All values are JSON.

// KeySeparator joins the parts of a row's key. Entities refuse keys, IDs and names that contain it.
const KeySeparator = "\t"

// RowKey joins the parts of a row's key.
func RowKey(parts ...string) string { return strings.Join(parts, KeySeparator) }

// RowsUnder returns the range of the row keys that begin with the given parts and have at least one more.
func RowsUnder(parts ...string) (from, to []byte) {
	prefix := RowKey(parts...)
	return []byte(prefix + KeySeparator), []byte(prefix + "\n") // a newline is the byte after the separator
}

// Snapshot is a row in the [States] store: a key's state after its first Version events.
type Snapshot struct {
	// Model is the [Entity.Model] that computed the state.
	Model   string `json:"model"`
	Version int64  `json:"version"`
	// Time is the last applied event's time.
	Time  time.Time       `json:"time"`
	State json.RawMessage `json:"state"`
	// Epoch is the [Epoch.Number] at which the state was computed.
	Epoch int64 `json:"epoch"`
	// Exact is set if the state survives JSON. Otherwise the state is stored only for the console, and the entity folds
	// the events again on first use.
	Exact bool `json:"exact,omitzero"`
}

// Outcome is the part of a row in the [Outcomes] and [Decided] stores that can be derived from the command's events. An
// import writes only this part.
type Outcome struct {
	// Version is the key's version after the command, and Events is the number of events that the command recorded.
	Version int64 `json:"version"`
	Events  int64 `json:"events,omitempty"`
	// Imported is set if an import has written the row. Events don't hold their command, so the row has no fingerprint.
	Imported bool `json:"imported,omitempty"`
}

// AppendOutcomeKey appends the row key of a command's [Outcome] to dst.
func AppendOutcomeKey(dst []byte, key, id string) []byte {
	return append(append(append(dst, key...), KeySeparator...), id...)
}

// SplitOutcomeKey is the inverse of [AppendOutcomeKey].
func SplitOutcomeKey(row []byte) (key, id string, ok bool) {
	return strings.Cut(string(row), KeySeparator)
}

// The kinds of a [PendingRow]. The row's key is the [RowKey] of its kind, the entity's key and a name. The name is the
// timeout's name, the call's ID, or the parked message's number.
const (
	TimeoutRow = "timeout"
	CallRow    = "call"
	ParkedRow  = "parked"
)

// SplitPendingKey splits the key of a row in the [Pending] store. That store also holds the [Epoch] and the entity's
// indexes, so key and name are only meaningful if kind is one of the kinds of a [PendingRow].
func SplitPendingKey(row []byte) (kind, key, name string) {
	kind, rest, _ := strings.Cut(string(row), KeySeparator)
	key, name, _ = strings.Cut(rest, KeySeparator)
	return kind, key, name
}

// PendingRow is a timeout, a parked message or a call in the [Pending] store. Its messages have the format of the
// [Commands] topic, and M is the type into which the reader decodes those.
type PendingRow[M any] struct {
	Message M `json:"message"`
	// Due is when the timeout will fire, or when the call will next be attempted.
	Due time.Time `json:"due,omitzero"`
	// NotBefore is the end of the pause that a call's last error has requested. If the call is due earlier, it is postponed
	// again.
	NotBefore time.Time `json:"not_before,omitzero"`
	// Deadline preserves a timeout's original Due if the timeout was postponed to give a saga's commands and calls time
	// to run.
	Deadline time.Time `json:"deadline,omitzero"`
	// Steps lists the commands, events and calls that must run before this timeout may fire. The timeout will fire no
	// sooner than AtLeastMS after the last of them.
	Steps     []Step `json:"steps,omitempty"`
	AtLeastMS int64  `json:"at_least_ms,omitempty"`
	// Ticks holds the messages that tell waiting timeouts that this call has run. They are sent when the
	// first attempt ends or has run for TickAfterMS. Ticked records that they were sent.
	Ticks       []M   `json:"ticks,omitempty"`
	TickAfterMS int64 `json:"tick_after_ms,omitempty"`
	Ticked      bool  `json:"ticked,omitempty"`
	// Since is when the parked message arrived, or when the call's first failed attempt began.
	Since    time.Time `json:"since,omitzero"`
	Attempts int       `json:"attempts,omitempty"`
	Error    string    `json:"error,omitempty"`
	// Late is set if a [TimeoutRow] holds no timeout, but a message that waits behind one. Deadline is then when it arrived.
	Late *Late `json:"late,omitempty"`
}

// Late keeps what the record headers of a waiting message have said.
type Late struct {
	// InputTime is the time that the decision's messages inherit.
	InputTime time.Time `json:"input_time"`
	// Call and ReplyTo route the reply to a waiting caller. Resent is set if that caller has sent the command before.
	Call    []byte          `json:"call,omitempty"`
	ReplyTo []record.Header `json:"reply_to,omitempty"`
	Resent  bool            `json:"resent,omitempty"`
}

// Step is an action that must run before a timeout may fire: either a message to an entity key, or a call.
type Step struct {
	Entity string `json:"entity,omitempty"`
	Key    string `json:"key,omitempty"`
	// Call is the call's ID.
	Call string `json:"call,omitempty"`
}

// Epoch is a period during which an entity's partition has run with the same [Entity.Model]. A state that was
// computed in another epoch is outdated. The current epoch is stored as JSON under [EpochKey], in the [Pending] store.
type Epoch struct {
	Number int64  `json:"number"`
	Model  string `json:"model"`
	// Drift describes a state from this epoch that differs from its events, or is "".
	Drift string `json:"drift,omitempty"`
}

// EpochKey is the store key of the current [Epoch]. It belongs to none of the entity's keys, so a rescale copies its
// row to all new partitions.
const EpochKey = "epoch"
