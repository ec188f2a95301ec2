package entityinfo

import "strings"

// EventFormat is the name of the serde of the events of entities.
const EventFormat = "json(event)"

const statesFormatPrefix = "json(states of "

// StatesFormat returns the name of the serde of a table with the states of an entity. model identifies the functions and the type of the state.
func StatesFormat(entity, model string) string {
	return statesFormatPrefix + entity + " " + model + ")"
}

// IsStatesFormat reports whether a serde name came from [StatesFormat].
func IsStatesFormat(name string) bool { return strings.HasPrefix(name, statesFormatPrefix) }

// EpochKeyPrefix begins the key of the row that has a partition's current epoch, in the store of an entity's states.
// States from other epochs are outdated. No key of an entity has this prefix. EpochKeyEnd is the end of its range.
const EpochKeyPrefix, EpochKeyEnd = "\t", "\n"

// IsEventTopic reports whether a topic with a value format holds the events of an entity.
func IsEventTopic(topic, valueFormat string) bool {
	return valueFormat == EventFormat && strings.HasSuffix(topic, EventsSuffix)
}

// CatalogOf returns the name of the catalog that describes a topic of events.
func CatalogOf(events string) string { return strings.TrimSuffix(events, EventsSuffix) + CatalogSuffix }
