package plan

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
	Types []EntityType `json:"types"`
	// Code is nil in a manifest that was decoded.
	Code EntityCode `json:"-"`
}

// EntityType is a type whose values an entity stores or sends.
type EntityType struct {
	// Kind is [EventKind], or that of a message, such as "command" or "timeout".
	Kind string `json:"kind"`
	Name string `json:"name"`
	// From is the entity that sends the messages of this type, or "".
	From  string      `json:"from,omitempty"`
	Shape shape.Shape `json:"shape"`
	// Removed are the paths of the fields that stored values can have, and that the program ignores on purpose.
	Removed []string `json:"removed,omitempty"`
}

// EventKind is the [EntityType.Kind] of events, and ReactionKind that of the events of another entity.
const EventKind, ReactionKind = "event", "reaction to"

// EntityCode has the functions of an entity that tools need. They neither decide nor call anything.
type EntityCode interface {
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
}

// The ends of the names of an entity's topics.
const (
	EventsSuffix  = "-events"
	CatalogSuffix = "-catalog"
)

// MemorySuffixes are those of the other topics of an entity that cannot be computed again.
var MemorySuffixes = []string{"-outcomes", "-decided", "-pending"}

// ErrStray is the error of a serde for a record that is known not to belong in its topic. A source drops it under every error policy.
var ErrStray = errors.New("the record does not belong in this topic")

// ReplyRetention is for how long the topic of an entity's replies keeps them.
const ReplyRetention = time.Hour

// String returns a text such as "event Deposited".
func (t EntityType) String() string {
	if t.From != "" {
		return fmt.Sprintf("%s %s of %s", t.Kind, t.Name, t.From)
	}
	return t.Kind + " " + t.Name
}

// Change describes how the entity differs from a program that had a type, or is "". misreads reports whether it could lose a part of a
// value of that type.
func (e *Entity) Change(was EntityType) (text string, misreads bool) {
	changes, exists := e.changes(was)
	if !exists {
		return fmt.Sprintf("the %v was removed or renamed", was), true
	}
	if text, misreads = describeChanges(changes); text != "" {
		text = fmt.Sprintf("the %v has changed: %s", was, text)
	}
	return text, misreads
}

// CheckStored returns an error if the entity would misread an event or a message that a program with another type has encoded.
func (e *Entity) CheckStored(was EntityType, encoded []byte) error {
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
func (e *Entity) changes(was EntityType) (changes []shape.Change, exists bool) {
	i := slices.IndexFunc(e.Types, func(t EntityType) bool { return t.Kind == was.Kind && t.Name == was.Name && t.From == was.From })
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

// entities compares the types of the entities. Only what is stored can tell whether a change is incompatible.
func (c *comparison) entities() {
	for _, now := range c.new.Entities {
		for _, was := range c.old.Entities {
			if was.Name != now.Name {
				continue
			}
			for _, t := range was.Types {
				if text, misreads := now.Change(t); misreads {
					c.add(Safe, now.Name, "", text, "the app starts only if it understands all of these that are stored")
				} else if text != "" {
					c.add(Safe, now.Name, "", text, "")
				}
			}
			for _, t := range now.Types {
				if !slices.ContainsFunc(was.Types, func(old EntityType) bool { return old.String() == t.String() }) {
					note := ""
					if t.Kind == ReactionKind {
						note = "it begins with the next event, and processes of this program wait until those of the former one have left"
					}
					c.add(Safe, now.Name, "", fmt.Sprintf("the %v is new", t), note)
				}
			}
		}
	}
}

// Amend adds differences that were found in the cluster. They replace those of [Compare] that describe the same.
func (c *Comparison) Amend(found []Difference) {
	c.Differences = append(slices.DeleteFunc(c.Differences, func(d Difference) bool {
		return slices.ContainsFunc(found, func(f Difference) bool { return f.Operator == d.Operator && f.What == d.What })
	}), found...)
	if ClassOf(found) == Incompatible {
		c.Class = Incompatible
	}
}
