package entityinfo

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/leatlog/leat/internal/plan/shape"
)

// Entity describes an event-sourced entity in an app's manifest. The events outlive the manifest, so it is package
// catalog that checks whether a program is compatible with them.
type Entity struct {
	Name string `json:"name"`
	// FormerApp is the app from which this one may take the entity over, or "".
	FormerApp string `json:"former_app,omitempty"`
	// Model identifies the functions and the type with which the program computes states.
	Model string `json:"model"`
	// Types are sorted.
	Types []Type `json:"types"`
	// Partitions is the partition count that the program asks for, or 0 if it accepts any.
	Partitions int32 `json:"-"`
	// Code gives tools access to the entity's functions. It isn't stored, so it is nil in a decoded manifest.
	Code Code `json:"-"`
}

// Type is a type whose values an entity stores or sends.
type Type struct {
	// Kind is [EventKind] or a message kind, such as "command" or "timeout".
	Kind string `json:"kind"`
	Name string `json:"name"`
	// From is the entity that sends the messages of this type, or "".
	From  string      `json:"from,omitempty"`
	Shape shape.Shape `json:"shape"`
	// Removed lists the paths of fields that may appear in stored values but that the program deliberately ignores.
	Removed []string `json:"removed,omitempty"`
}

// Values of [Type.Kind]. EventKind is for the entity's own events, and ReactionKind for events that it receives from
// another entity.
const EventKind, ReactionKind = "event", "reaction to"

// CallKind is the [Type.Kind] of a call to another system.
const CallKind = "call"

// Code exposes the entity functions that tools need. None of them handles commands or makes external calls.
type Code interface {
	// CheckEvent and CheckMessage return an error unless the program understands every field of the encoded event or
	// message.
	CheckEvent(event []byte) error
	CheckMessage(message []byte) error
	// CheckValues returns an error if decoding and re-encoding the event would change one of its values.
	CheckValues(event []byte) error
	// Normalize converts an event to the form in which the entity stores it. It returns an error if the entity could
	// never have recorded the event.
	Normalize(event []byte) (EncodedEvent, error)
	// Evolve applies an event to a state and returns the new state. Pass a nil state for the first event.
	Evolve(state any, event []byte) (any, error)
	EncodeState(state any) ([]byte, error)
}

// EncodedEvent is an event's JSON, plus the fields that locate the event in the entity's history.
type EncodedEvent struct {
	Key     string
	Version int64
	Time    time.Time
	JSON    []byte
	// Command is the ID of the event's command, or "" if the event has no valid one.
	Command string
}

// ReplyRetention is the retention time of an entity's reply topic.
const ReplyRetention = time.Hour

// String returns a text such as "event Deposited".
func (t Type) String() string {
	if t.From != "" {
		return fmt.Sprintf("%s %s of %s", t.Kind, t.Name, t.From)
	}
	return t.Kind + " " + t.Name
}

// Change describes how a previous program's type has changed, or returns "" if it hasn't. misreads reports whether
// the current program could lose data when it decodes an old value.
func (e *Entity) Change(was Type) (text string, misreads bool) {
	changes, exists := e.changes(was)
	if !exists {
		return fmt.Sprintf("the %v was removed or renamed", was), true
	}
	if text, misreads = shape.Summarize(changes); text != "" {
		text = fmt.Sprintf("the %v has changed: %s", was, text)
	}
	return text, misreads
}

// CheckStored returns an error if the entity would misread an encoded event or message. The argument was describes
// the type with which a previous program encoded it.
func (e *Entity) CheckStored(was Type, encoded []byte) error {
	check := shape.ByDecoding
	changes, _ := e.changes(was)
	for _, c := range changes {
		check = max(check, c.Check)
	}
	switch {
	case e.Code == nil:
		return errors.New("only the program itself can check this, so run it with --plan")
	case check == shape.Never, check == shape.ByEncoding && was.Kind != EventKind:
		return errors.New("the program could decode it, but with another meaning")
	case was.Kind != EventKind:
		return e.Code.CheckMessage(encoded)
	}
	if err := e.Code.CheckEvent(encoded); err != nil || check == shape.ByDecoding {
		return err
	}
	return e.Code.CheckValues(encoded)
}

// changes compares a previous type with the entity's current type of the same name.
func (e *Entity) changes(was Type) (changes []shape.Change, exists bool) {
	i := slices.IndexFunc(e.Types, func(t Type) bool { return t.Kind == was.Kind && t.Name == was.Name && t.From == was.From })
	if i < 0 {
		return nil, false
	}
	now := e.Types[i]
	declared := func(path string) bool {
		return slices.ContainsFunc(now.Removed, func(removed string) bool { return strings.EqualFold(removed, path) })
	}
	changes = shape.Compare(was.Shape, now.Shape, false)
	for i, c := range changes {
		if c.Misreads && c.Field != "" && declared(c.Field) {
			changes[i] = shape.Change{Text: fmt.Sprintf("field %q was removed on purpose", c.Field)}
		}
	}
	for _, path := range was.Removed {
		if !declared(path) {
			changes = append(changes, shape.Change{Text: fmt.Sprintf("field %q is no longer declared as removed", path), Misreads: true})
		}
	}
	return changes, true
}
