package status

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/leatlog/leat/internal/plan/entityinfo"
	"github.com/leatlog/leat/internal/security/printable"
)

// The console shows event-sourced entities without the Go types of their program. This file reads their JSON, which
// docs/reference/event-sourcing.md describes. Anyone who may write to a topic can choose that JSON, so all texts are cut to a limit.

// Size limits for responses from [EntityPath].
const (
	EventsPerPage  = 50
	ListedPending  = 20
	ListedOutcomes = 8

	nameBytes       = 512
	dataBytes       = 2 << 10
	stateBytes      = 64 << 10
	metadataEntries = 33
)

// DecisionRate counts the messages of an entity with the same type and result.
type DecisionRate struct {
	entityinfo.Decision
	Messages uint64  `json:"messages"`
	Rate     float64 `json:"rate"`
	// Reason is one example of why these messages weren't accepted.
	Reason string `json:"reason,omitempty"`
}

// EntityKey describes one key of an entity. If the request names no key, it instead lists the first call and the
// first parked message for several keys.
type EntityKey struct {
	// Version is the number of events recorded for the key.
	Version int64 `json:"version"`
	// State is the key's state as JSON, after StateVersion events. StateVersion is 0 if the running program hasn't
	// computed the state yet.
	State        string `json:"state,omitempty"`
	StateVersion int64  `json:"state_version"`
	// Events is a page of its events, the newest first.
	Events   []Event     `json:"events,omitempty"`
	Timeouts PendingList `json:"timeouts"`
	Calls    PendingList `json:"calls"`
	Parked   PendingList `json:"parked"`
	// Outcomes maps the requested command IDs to their outcomes, if the entity still remembers them.
	Outcomes map[string]Outcome `json:"outcomes,omitempty"`
}

// PendingList has up to ListedPending entries. More reports that it leaves some out.
type PendingList struct {
	First []Pending `json:"first,omitempty"`
	More  bool      `json:"more"`
}

// Pending is a timeout, a call or a parked message.
type Pending struct {
	Key     string  `json:"key"`
	Message Message `json:"message"`
	// Due is the deadline of a timeout, or the time of the next attempt of a call.
	Due      int64  `json:"due_ms,omitempty"`
	Since    int64  `json:"since_ms,omitempty"`
	Attempts int    `json:"attempts,omitempty"`
	Error    string `json:"error,omitempty"`
}

// Event is an event of an entity. If it is damaged, Type is "" and Data has the whole record.
type Event struct {
	Key      string            `json:"key"`
	Version  int64             `json:"version"`
	Type     string            `json:"type"`
	Time     int64             `json:"time_ms"`
	Command  string            `json:"command"`
	Cause    string            `json:"cause,omitempty"`
	Metadata map[string]string `json:"metadata,omitempty"`
	// Data is JSON. Like all texts here, it ends with "…" if it was cut.
	Data string `json:"data"`
}

// Correlation returns the correlation id of the event, or "".
func (e Event) Correlation() string { return e.Metadata["correlation"] }

// Message is a message that an entity handles, or a call that it makes.
type Message struct {
	Kind        string `json:"kind"`
	ID          string `json:"id"`
	Cause       string `json:"cause,omitempty"`
	Correlation string `json:"correlation,omitempty"`
	Type        string `json:"type,omitempty"`
	// Name is the timeout's name, if the message is a timeout.
	Name string `json:"name,omitempty"`
	Data string `json:"data,omitempty"`
	// Entity and Key name the sender if it is an entity.
	Entity string `json:"entity,omitempty"`
	Key    string `json:"key,omitempty"`
	// Outcome is set in the outcome of a command and in the result of a call.
	Outcome *Outcome `json:"outcome,omitempty"`
}

// Outcome describes how a command or a call ended. See [entityinfo.Decision] for the values of Result and Error.
type Outcome struct {
	Result string `json:"result"`
	Error  string `json:"error,omitempty"`
	Reason string `json:"reason,omitempty"`
	// Value is the JSON that a call has returned.
	Value string `json:"value,omitempty"`
}

// sealed matches the ciphertext of a value from package personal, but not the person's ID that follows it.
var sealed = regexp.MustCompile(regexp.QuoteMeta(entityinfo.SealedPrefix) + `[\w-]+\.?`)

// shown prepares text for display. It removes encrypted personal data and truncates the rest to about limit bytes.
func shown(text string, limit int) string {
	text = sealed.ReplaceAllLiteralString(text, "sealed data of ")
	return strings.ToValidUTF8(printable.Shorten(text, limit), "")
}

// ShortReason prepares the text of an error for [DecisionRate].
func ShortReason(text string) string { return shown(text, nameBytes) }

// identifier truncates a key or an ID that is too long to be valid.
func identifier(text string) string { return strings.Clone(text[:min(len(text), nameBytes)]) }

func milliseconds(t time.Time) int64 { return max(0, t.UnixMilli()) }

// ParseEvent reads an event.
func ParseEvent(key string, value []byte) Event {
	var e struct {
		Version              int64
		Type, Command, Cause string
		Time                 time.Time
		Metadata             map[string]string
		Data                 json.RawMessage
	}
	if json.Unmarshal(value, &e) != nil || e.Type == "" {
		e.Type = ""
		e.Data = value
	}
	out := Event{
		Key: identifier(key), Version: e.Version, Type: identifier(e.Type), Time: milliseconds(e.Time), Command: identifier(e.Command), Cause: identifier(e.Cause),
		Metadata: map[string]string{}, Data: shown(string(e.Data), dataBytes),
	}
	room := dataBytes
	for _, name := range slices.Sorted(maps.Keys(e.Metadata)) {
		if name == "correlation" {
			out.Metadata[name] = identifier(e.Metadata[name])
		} else if room > 0 && len(out.Metadata) < metadataEntries {
			value := shown(e.Metadata[name], nameBytes)
			out.Metadata[identifier(name)] = value
			room = room - len(name) - len(value)
		}
	}
	return out
}

type storedOutcome struct {
	Error *struct{ Code, Type, Reason string }
	Value json.RawMessage
	// Unclear is set in a stored row if the command was turned away without an outcome.
	Unclear json.RawMessage
}

func (o *storedOutcome) shown() *Outcome {
	if o == nil || o.Unclear != nil {
		return nil
	}
	if e := o.Error; e != nil {
		return &Outcome{Result: identifier(e.Code), Error: identifier(e.Type), Reason: shown(e.Reason, dataBytes)}
	}
	return &Outcome{Result: entityinfo.Accepted, Value: shown(string(o.Value), dataBytes)}
}

// ParseOutcome reads a row of the store of outcomes. It returns nil if the row has none.
func ParseOutcome(value []byte) *Outcome {
	var o *storedOutcome
	if json.Unmarshal(value, &o) != nil {
		return nil
	}
	return o.shown()
}

type storedMessage struct {
	Kind, ID, Cause, Type, Name, Entity, Key string
	Metadata                                 map[string]string
	Data                                     json.RawMessage
	Outcome                                  *storedOutcome
}

func (m *storedMessage) shown() Message {
	return Message{
		Kind: identifier(cmp.Or(m.Kind, "command")), ID: identifier(m.ID), Cause: identifier(m.Cause), Correlation: identifier(m.Metadata["correlation"]),
		Type: identifier(m.Type), Name: identifier(m.Name), Data: shown(string(m.Data), dataBytes),
		Entity: identifier(m.Entity), Key: identifier(m.Key), Outcome: m.Outcome.shown(),
	}
}

// ParseMessage decodes a record from the command topic. It returns false unless the message has the given correlation
// ID.
func ParseMessage(entity, key string, value []byte, correlation string) (Message, bool) {
	var m storedMessage
	if json.Unmarshal(value, &m) != nil || !slices.Contains([]string{"", "event", "outcome", "result"}, m.Kind) {
		return Message{}, false
	}
	if own := m.Metadata["correlation"]; own != correlation && (own != "" || entityinfo.DefaultCorrelation(entity, key, m.ID) != correlation) {
		return Message{}, false
	}
	m.Metadata = map[string]string{"correlation": correlation}
	return m.shown(), true
}

// ParsePending reads a row of the store of timeouts, calls and parked messages.
func ParsePending(key string, value []byte) Pending {
	var row entityinfo.PendingRow[storedMessage]
	if err := json.Unmarshal(value, &row); err != nil {
		row.Error = "its row is damaged: " + err.Error()
	}
	if _, cause, found := strings.Cut(row.Error, fmt.Sprintf(" for key %.100q: ", key)); found { // drop the prefix, which repeats the other fields
		row.Error = cause
	}
	return Pending{identifier(key), row.Message.shown(), milliseconds(row.Due), milliseconds(row.Since), row.Attempts, shown(row.Error, dataBytes)}
}

// ShownState prepares the JSON of a state for [EntityKey].
func ShownState(state []byte) string { return shown(string(state), stateBytes) }
