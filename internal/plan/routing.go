package plan

import (
	"errors"
	"fmt"

	"github.com/leatlog/leat/internal/plan/entityinfo"
	"github.com/leatlog/leat/state"
)

// A rescale splits each task into several. Here operators declare where their rows must go. Package
// stream/internal/lifecycle/rescale explains the design.

// Owner says which tasks receive a store's row in a rescale.
type Owner struct {
	// Key is the encoded key of the records that use the row. The row goes to their task. If Key is nil, the row stays
	// where it is.
	Key []byte
	// All is set if every new task needs a copy, as for a row that holds the task's event time.
	All bool
}

// RowOwner returns a row's owner. key is the store key, and row is nil for a tombstone. The result may alias both.
//
// A store key must always map to the same owner. If a tombstone's key doesn't reveal the owner, set [Owner.All].
type RowOwner func(key, row []byte) (Owner, error)

// ErrRowLayout means that a row doesn't match the layout that its operator writes.
var ErrRowLayout = errors.New("the row does not have the layout of its store")

// Routing is what a rescale knows about a store.
type Routing struct {
	// Owner is nil if the rows cannot be redistributed. Refusal then says why, and what to do.
	Owner   RowOwner
	Refusal string
	// IfWaiting is set if Refusal applies only while records wait in the store, because an empty store has nothing to
	// move.
	IfWaiting bool
	// SharesInput is set if one input record holds data for several tasks. Each new task then reads all of its parent's
	// unread records, and the operator picks out its own share.
	SharesInput bool
}

// Refuses reports whether the store prevents a rescale even if it is empty.
func (r Routing) Refuses() bool { return r.Owner == nil && !r.IfWaiting }

// NoOwner explains why a store can't be rescaled if its rows belong to no known key.
const NoOwner = "its operator does not declare which key each row belongs to: start the app over with a reset instead"

// RoutingOf returns the routing of a store. A store whose operator has declared none cannot be redistributed.
func (s *SubTopology) RoutingOf(spec state.Spec) Routing {
	switch r, declared := s.Routings[spec.Name]; {
	case spec.Topic != "" && !s.Answers(): // entities are exempt: readers learn of a rescale from the catalog
		return Routing{Refusal: fmt.Sprintf("it is permanent, so other programs may rely on the partitions of topic %s: "+
			"keep its input's partition count unchanged", spec.Topic)}
	case spec.NoChangelog:
		return Routing{Refusal: "it has no changelog, so its rows exist only on local disks: give it a changelog"}
	case !declared:
		return Routing{Refusal: NoOwner}
	default:
		return r
	}
}

// SharesInput reports whether a store has [Routing.SharesInput]. Its operator is then the only reader of the only
// source.
func (s *SubTopology) SharesInput() bool {
	for _, r := range s.Routings {
		if r.SharesInput {
			return true
		}
	}
	return false
}

// ReadsEvents reports whether a source reads the events of an entity.
func (s *Source) ReadsEvents() bool {
	return !s.Internal && !s.Redrive && entityinfo.IsEventTopic(s.Name, s.ValueFormat)
}

// FollowsLineage reports whether each of a source's tasks reads all events of its keys, including those that a rescale
// has left in other partitions. Tasks can share a partition only if they take its records in offset order.
func (s *Source) FollowsLineage() bool { return s.ReadsEvents() && s.DisorderMS == 0 && !s.LoadFirst }

// RoundUpPartitions rounds wanted up to a multiple of from, as a rescale requires.
func RoundUpPartitions(from, wanted int32) int32 { return (wanted + from - 1) / from * from }
