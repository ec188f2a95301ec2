// Package appstate defines an app's lifecycle states. Package stream exports and documents them.
package appstate

import (
	"fmt"
	"slices"
	"strings"
)

// State is an app's lifecycle state in this process.
type State uint8

// The lifecycle states.
const (
	Created State = iota
	Rebalancing
	Restoring
	Running
	Stopping
	Stopped
	Failed
	OutOfSpace
)

var stateNames = [...]string{"created", "rebalancing", "restoring", "running", "stopping", "stopped", "failed", "out-of-space"}

// String returns the name of the state in lower case.
func (s State) String() string {
	if int(s) < len(stateNames) {
		return stateNames[s]
	}
	return fmt.Sprintf("State(%d)", uint8(s))
}

// MarshalText implements [encoding.TextMarshaler] with the result of String.
func (s State) MarshalText() ([]byte, error) { return []byte(s.String()), nil }

// UnmarshalText implements [encoding.TextUnmarshaler].
func (s *State) UnmarshalText(text []byte) error {
	i := slices.Index(stateNames[:], string(text))
	if i < 0 {
		return fmt.Errorf("stream: unknown state %q: use one of %s", text, strings.Join(stateNames[:], ", "))
	}
	*s = State(i)
	return nil
}
