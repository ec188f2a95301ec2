package entityinfo

import "strings"

// EventFormat is the serde name for entity events.
const EventFormat = "json(event)"

const statesFormatPrefix = "json(states of "

// StatesFormat returns the serde name for an entity's state table. model identifies the state's type and the
// functions that compute it.
func StatesFormat(entity, model string) string {
	return statesFormatPrefix + entity + " " + model + ")"
}

// IsStatesFormat reports whether a serde name came from [StatesFormat].
func IsStatesFormat(name string) bool { return strings.HasPrefix(name, statesFormatPrefix) }

// OwnIDPrefix is reserved for the IDs of timeouts and of messages between entities. Those IDs are predictable. If a
// caller could use one first, the entity would mistake the real message for a duplicate.
const OwnIDPrefix = "leat:"
