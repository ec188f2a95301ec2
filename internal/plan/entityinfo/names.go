package entityinfo

import (
	"slices"
	"strings"
)

// A Part is something that is named after an entity, such as a topic or a store. Its value is the suffix of that name.
type Part string

// The parts of an entity. Commands through Pending are topics. Outcomes, Decided and Pending are also the names of the
// stores that are logged to those topics.
const (
	Commands Part = "-commands"
	Replies  Part = "-replies"
	Events   Part = "-events"
	Catalog  Part = "-catalog"
	// Outcomes remembers the recent commands, and Decided the commands that a stream may send again at any time.
	Outcomes Part = "-outcomes"
	Decided  Part = "-decided"
	// Pending holds timeouts, calls and parked messages.
	Pending Part = "-pending"

	// History is the store that is logged to the Events topic.
	History Part = "-history"
	// States is the store of snapshots. They can be recomputed, so it has an ordinary changelog.
	States Part = "-states"

	// Import is the transactional ID with which events are imported.
	Import Part = "-import"
)

// Stores lists all of an entity's stores.
var Stores = []Part{History, States, Outcomes, Decided, Pending}

// Memory lists the topics in which an entity remembers its commands and its pending work. They can't be recomputed from
// the events.
var Memory = []Part{Outcomes, Decided, Pending}

// Of returns the part's name in an entity. For example, Events.Of("accounts") is "accounts-events".
func (p Part) Of(entity string) string { return entity + string(p) }

// Entity is the inverse of [Part.Of]. ok is false if name lacks the part's suffix.
func (p Part) Entity(name string) (entity string, ok bool) { return strings.CutSuffix(name, string(p)) }

// IsOfAny reports whether name is the part's name in one of the entities.
func (p Part) IsOfAny(entities []Entity, name string) bool {
	return slices.ContainsFunc(entities, func(e Entity) bool { return p.Of(e.Name) == name })
}

// Split is the inverse of [Part.Of] for a name that could belong to any part. It judges only by the last hyphen, so
// compare the returned part with those that you are looking for.
func Split(name string) (entity string, p Part) {
	entity, _, _ = strings.CutLast(name, "-")
	return entity, Part(name[len(entity):])
}

// IsEventTopic reports whether a topic with a value format holds the events of an entity.
func IsEventTopic(topic, valueFormat string) bool {
	return valueFormat == EventFormat && strings.HasSuffix(topic, string(Events))
}

// EntityOf returns the entity that writes a topic of events.
func EntityOf(events string) string { return strings.TrimSuffix(events, string(Events)) }

// CatalogOf returns the name of the catalog that describes a topic of events.
func CatalogOf(events string) string { return Catalog.Of(EntityOf(events)) }

// IsProtected reports whether a topic belongs to one of the entities and must never lose records. The outcomes don't
// count, because the app deletes them when they expire.
func IsProtected(entities []Entity, topic string) bool {
	return slices.ContainsFunc([]Part{Events, Catalog, Decided, Pending}, func(p Part) bool { return p.IsOfAny(entities, topic) })
}

// IsPartitionedLike reports whether a topic belongs to the entity, and has one partition for each of its tasks.
func (e *Entity) IsPartitionedLike(topic string) bool {
	entity, p := Split(topic)
	return entity == e.Name && (p == Commands || p == Events || slices.Contains(Memory, p))
}
