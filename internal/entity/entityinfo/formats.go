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

// Epoch is a period during which an entity's partition has run with the same [Entity.Model]. A state that was
// computed in another epoch is outdated. The current epoch is stored as JSON under [EpochKey], in the entity's store
// of pending messages.
type Epoch struct {
	Number int64  `json:"number"`
	Model  string `json:"model"`
	// Drift describes a state from this epoch that differs from its events, or is "".
	Drift string `json:"drift,omitempty"`
}

// EpochKey is the store key of the current [Epoch]. It belongs to none of the entity's keys, so a rescale copies its
// row to all new partitions.
const EpochKey = "epoch"
