package entityinfo

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/leatlog/leat/internal/engine/shape"
)

// Entity is an event-sourced entity that an app runs. Its events outlive the manifest, so package catalog decides whether a program may
// start with them.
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
	// Code is nil in a manifest that was decoded.
	Code Code `json:"-"`
}

// Type is a type whose values an entity stores or sends.
type Type struct {
	// Kind is [EventKind], or that of a message, such as "command" or "timeout".
	Kind string `json:"kind"`
	Name string `json:"name"`
	// From is the entity that sends the messages of this type, or "".
	From  string      `json:"from,omitempty"`
	Shape shape.Shape `json:"shape"`
	// Removed are the paths of the fields that stored values can have, and that the program ignores on purpose.
	Removed []string `json:"removed,omitempty"`
}

// EventKind is the [Type.Kind] of events, and ReactionKind that of the events of another entity.
const EventKind, ReactionKind = "event", "reaction to"

// Code has the functions of an entity that tools need. They neither decide nor call anything.
type Code interface {
	// CheckEvent and CheckMessage return an error unless the program understands all of an encoded event or message.
	CheckEvent(event []byte) error
	CheckMessage(message []byte) error
	// CheckValues returns an error unless each value in an event that the program understands is the same when it is encoded again.
	CheckValues(event []byte) error
	// Normalize returns an event in the form in which the entity records it. It returns an error if the entity could not have done so.
	Normalize(event []byte) (EncodedEvent, error)
	// Evolve returns a state after an event. nil is the state before the first one.
	Evolve(state any, event []byte) (any, error)
	EncodeState(state any) ([]byte, error)
}

// EncodedEvent is an event with the fields that give it its place.
type EncodedEvent struct {
	Key     string
	Version int64
	Time    time.Time
	JSON    []byte
	// Command is the ID of the event's command, or "" if the event has no valid one.
	Command string
}

// The ends of the names of an entity's topics.
const (
	CommandsSuffix = "-commands"
	EventsSuffix   = "-events"
	CatalogSuffix  = "-catalog"
)

// MemorySuffixes are those of the other topics of an entity that cannot be computed again.
var MemorySuffixes = []string{"-outcomes", "-decided", "-pending"}

// IsPartitionedLike reports whether a topic belongs to the entity, and has one partition for each of its tasks.
func (e *Entity) IsPartitionedLike(topic string) bool {
	suffix, hasName := strings.CutPrefix(topic, e.Name)
	return hasName && (suffix == CommandsSuffix || suffix == EventsSuffix || slices.Contains(MemorySuffixes, suffix))
}

// ReplyRetention is for how long the topic of an entity's replies keeps them.
const ReplyRetention = time.Hour

// String returns a text such as "event Deposited".
func (t Type) String() string {
	if t.From != "" {
		return fmt.Sprintf("%s %s of %s", t.Kind, t.Name, t.From)
	}
	return t.Kind + " " + t.Name
}

// Change describes how the entity differs from a program that had a type, or is "". misreads reports whether it could lose a part of a
// value of that type.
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

// CheckStored returns an error if the entity would misread an event or a message that a program with another type has encoded.
func (e *Entity) CheckStored(was Type, encoded []byte) error {
	check := shape.ByDecoding
	changes, _ := e.changes(was)
	for _, c := range changes {
		check = max(check, c.Check)
	}
	switch {
	case e.Code == nil:
		return errors.New("only the program itself can tell whether it understands it, with --plan")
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

// changes compares a type with the one that the entity has in its place.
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
