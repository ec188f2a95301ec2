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

// Split describes the records of an input partition that were written for fewer partitions, and were unread at a rescale. Some of
// their keys have moved to other tasks. It is a part of the [CommitMetadata] of each task that the former one was split into. The zero value
// means that there was no rescale.
type Split struct {
	// From and To are the numbers of partitions before and after. To is a multiple of From.
	From, To int32
	// End is an offset in the parent partition. The task that has kept that partition skips the records of moved keys before End.
	// A new task reads the records of its keys from Next to End, and then its own partition.
	Next, End int64
	// Time and Jump are the partition time of the parent at Next. Only a new task has them.
	Time, Jump int64
	// Earlier is the result of LeastStamp before this rescale. It is NoTime after the first one.
	Earlier int64
}

// LeastStamp returns the time below which the task of a partition must not stamp its records, or NoTime. Records of its keys that
// it or an ancestor has inherited can have stamps up to that time, and can still wait in a sorted repartition topic.
func (s Split) LeastStamp(partition int32) int64 {
	switch {
	case s.From == 0:
		return NoTime
	case partition < s.From:
		return s.Earlier
	}
	return max(s.Earlier, s.Time)
}

// Parent returns the partition that had the keys of a partition before the rescale.
func (s Split) Parent(partition int32) int32 { return partition % s.From }

// Inherits reports whether the task of a partition has yet to process records of its parent.
func (s Split) Inherits(partition int32) bool { return partition >= s.From && s.Next < s.End }

// Heir returns the partition that takes over a key from a parent partition. hashed is the one that the key has among To
// partitions. A key that was in the wrong partition before stays there.
func (s Split) Heir(parent, hashed int32) int32 {
	if s.Parent(hashed) != parent {
		return parent
	}
	return hashed
}

const splitFormat = "%d,%d,%d,%d,%d,%d,%d"

func (s Split) text() string {
	return fmt.Sprintf(splitFormat, s.From, s.To, s.Next, s.End, s.Time, s.Jump, s.Earlier)
}

// parseSplit returns the zero value if the text is not a result of Split.text.
func parseSplit(text string) (s Split) {
	if text == "" {
		return s
	}
	if _, err := fmt.Sscanf(text, splitFormat, &s.From, &s.To, &s.Next, &s.End, &s.Time, &s.Jump, &s.Earlier); err != nil || s.From < 1 || s.To < s.From {
		return Split{}
	}
	return s
}

// LongAgo is the [CommitMetadata.Calling] of a task that has work left from before a rescale.
const LongAgo = 1

// UnfinishedSince returns the wall time since which the task of a partition has work that its offset does not show, or 0. That is
// a call, or the records that it inherits. Others must not take such a task for idle.
func (n CommitMetadata) UnfinishedSince(partition int32) int64 {
	if n.Split.Inherits(partition) {
		return LongAgo
	}
	return n.Calling
}
