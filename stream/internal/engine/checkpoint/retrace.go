package checkpoint

import (
	"slices"

	"github.com/leatlog/leat/internal/plan"
)

// A rescale moves a key's state, but leaves its input records in their partition. So that a rebuild can still bring them
// together, each task remembers its keys' way through the partitions in [Split.Past].
//
// Suppose that a topic grows from 2 to 4 partitions. Task 1 is at offset 70, and the last record of a moved key is at
// offset 99. The tasks then remember:
//
//	task 1    partition 1 is shared until offset 100
//	task 3    partition 1 from 0 to 70 (Sequential), and from 70 to 100 (Overlapping)
//
// A rebuild retraces these legs before it turns to its own partitions. Each record therefore gets the same partition
// time as it did in the app.

// LegKind says how a [Leg]'s records relate in time to those that follow them.
type LegKind int32

// The kinds of legs.
const (
	// Sequential records precede the following leg, which continues with their partition time.
	Sequential LegKind = iota
	// Overlapping records were unread at a rescale. Some producers may have used the added partition meanwhile, so the
	// following leg goes back to the partition time at which this one began.
	Overlapping
	// Loaded records precede all other input, see [Clock.LoadedUntil].
	Loaded
)

// maxPast keeps a checkpoint within its size limit. It is enough for six rescales.
const maxPast = 13

// pastOf returns an heir's [Split.Past]. [Rescale.SplitInput] describes the arguments.
func (r Rescale) pastOf(parent Commit, heir int32, end int64) []Leg {
	earlier := parent.Checkpoint.Input.Split
	isKnown := earlier.To == 0 || earlier.hasPastFor(r.From)
	if !isKnown || parent.Checkpoint.Input.Unsorted != nil {
		return nil
	}
	past := slices.Clone(earlier.Past)
	if heir < r.From {
		past = append(past, Leg{From: r.From, End: max(parent.Offset, end)})
	} else {
		past = slices.DeleteFunc(past, func(l Leg) bool { return l.isOwn(heir % r.From) })
		loaded := max(0, parent.Checkpoint.Input.LoadedUntil())
		if loaded > 0 {
			past = append(past, Leg{From: r.From, End: loaded, Kind: Loaded})
		}
		past = append(past, Leg{From: r.From, Next: loaded, End: parent.Offset})
		if end > parent.Offset {
			past = append(past, Leg{From: r.From, Next: parent.Offset, End: end, Kind: Overlapping})
		}
	}
	if len(past) > maxPast {
		return nil
	}
	return past
}

func (l Leg) isOwn(task int32) bool { return task < l.From }

func (s Split) hasPastFor(partitions int32) bool { return s.To == partitions && len(s.Past) > 0 }

// CanRetrace reports whether a rebuild can retrace the rescales of an input, given the app's commits in it.
func CanRetrace(commits []Commit, partitions int32) bool {
	lacksPast := func(c Commit) bool { return !c.Checkpoint.Input.Split.hasPastFor(partitions) }
	return partitions > 0 && len(commits) == int(partitions) && !slices.ContainsFunc(commits, lacksPast)
}

// OriginalPartitions returns the partition count before the first rescale. s must have a Past.
func (s Split) OriginalPartitions() int32 { return s.Past[0].From }

// Retrace returns the split with which a partition's task reads its keys' records again. starts has the first offset to
// read in each partition. If loadsFirst is set, all inherited records precede the other inputs.
func (s Split) Retrace(partition int32, starts []int64, loadsFirst bool) Split {
	again := Split{To: s.To, Time: plan.NoTime, Jump: plan.NoTime, Earlier: plan.NoTime}
	own := Leg{From: s.To}
	for _, leg := range s.Past {
		if leg.isOwn(partition) {
			own = leg
			again.Past = append(again.Past, leg)
			continue
		}
		leg.Next = max(leg.Next, starts[leg.Partition(partition)])
		if loadsFirst {
			leg.Kind = Loaded
		}
		again.Later = append(again.Later, leg)
	}
	again.Later = append(again.Later, own)
	return again.SkipFinished(partition)
}

// OwnerOf returns the task that processes a record which a partition's task has fetched. hashed is the key's partition
// among To partitions. In the task's own partition, the first rescale after the record decides.
func (s *Split) OwnerOf(partition int32, offset int64, hashed int32) int32 {
	if s.Inherits(partition) {
		return s.Heir(s.Parent(partition), hashed)
	}
	for _, leg := range s.Past {
		if leg.isOwn(partition) && offset < leg.End {
			return Split{From: leg.From}.Heir(partition, hashed)
		}
	}
	return s.Heir(partition, hashed)
}
