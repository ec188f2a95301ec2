package plan

import (
	"errors"
	"fmt"

	"github.com/leatlog/leat/state"
)

// A rescale splits each task into several. This file has what operators and tasks contribute to that. Package
// stream/internal/rescale explains the design.

// Owner says to which tasks a row of a store belongs after a rescale.
type Owner struct {
	// Key is the encoded key of the records that use the row. The row goes to their task. If Key is nil, the row stays where it is.
	Key []byte
	// All is set if each of the new tasks needs a copy. That is so for rows that describe the whole task, such as its event time.
	All bool
}

// RowOwner returns the owner of a row. key is that in the store, and row is nil for a deletion. The result may share their memory.
//
// All rows that ever have the same key must have the same owner. A deletion whose key does not tell the owner belongs to All.
type RowOwner func(key, row []byte) (Owner, error)

// ErrRowLayout is the error of a [RowOwner] for a row that its operator cannot have written.
var ErrRowLayout = errors.New("the row does not have the layout of its store")

// Routing is what a rescale knows about a store.
type Routing struct {
	// Owner is nil if the rows cannot be redistributed. Refusal then says why, and what to do.
	Owner   RowOwner
	Refusal string
	// IfWaiting is set if Refusal applies only while records wait in the store. Otherwise it has nothing to move.
	IfWaiting bool
	// SharesInput is set if a record of the input has parts for several tasks. Each of the new tasks then gets all unread records of
	// its parent, and the operator takes its own parts.
	SharesInput bool
}

// Refuses reports whether a rescale refuses the store, whatever is in it.
func (r Routing) Refuses() bool { return r.Owner == nil && !r.IfWaiting }

// NoOwner is the [Routing.Refusal] of a store whose rows belong to no known key.
const NoOwner = "its operator does not tell to which key a row belongs: start the app over with a reset instead"

// RoutingOf returns the routing of a store. A store whose operator has declared none cannot be redistributed.
func (s *SubTopology) RoutingOf(spec state.Spec) Routing {
	switch r, declared := s.Routings[spec.Name]; {
	case spec.Topic != "":
		return Routing{Refusal: fmt.Sprintf("it is permanent, so other programs may rely on the partitions of topic %s: "+
			"leave the number of partitions of its input as it is", spec.Topic)}
	case spec.NoChangelog:
		return Routing{Refusal: "it has no changelog, so its rows are only on the disks of the processes: give it a changelog"}
	case !declared:
		return Routing{Refusal: NoOwner}
	default:
		return r
	}
}

// SharesInput reports whether a store has [Routing.SharesInput]. Its operator is then the only reader of the only source.
func (s *SubTopology) SharesInput() bool {
	for _, r := range s.Routings {
		if r.SharesInput {
			return true
		}
	}
	return false
}
