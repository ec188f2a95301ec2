package keys

import (
	"errors"
	"slices"

	"github.com/cespare/xxhash/v2"
)

// Input is an input topic at one size. If the topic is recreated or gets more partitions, it is another Input, to which
// the earlier notes don't apply.
type Input struct {
	Topic      string `json:"topic"`
	ID         string `json:"id"`
	Partitions int32  `json:"partitions"`
}

// Group is a set of topics whose records meet by key. It can also be a single topic that feeds an aggregation.
type Group struct {
	// Inputs are the topics that other programs write.
	Inputs []Input `json:"inputs"`
	// HasOwn is set if the inputs meet a topic that Leat partitions itself, such as a repartition topic.
	HasOwn bool `json:"has_own,omitempty"`
}

// Equal reports whether two groups have the same topics.
func (g Group) Equal(other Group) bool {
	return g.HasOwn == other.HasOwn && slices.Equal(g.Inputs, other.Inputs)
}

// Note is what a process has found out about an input. It is stored as JSON.
type Note struct {
	Input
	// Start is set in the note with which a group begins to check the input.
	Start *Start `json:"start,omitempty"`
	// Keys are keys that the rule didn't know yet.
	Keys []Sighting `json:"keys,omitempty"`
	// Heartbeats are the [Sighting.Key] of unmarked records that were copied to every partition.
	Heartbeats []uint64 `json:"heartbeats,omitempty"`
	// Checked is set if a process has read through a backlog, so that no other has to.
	Checked *Checked `json:"checked,omitempty"`
	// Stray is set if the note tells other processes to stop.
	Stray *Stray `json:"stray,omitempty"`
}

// Start describes what an app had read from an input before its keys were checked. See [Begin].
type Start struct {
	Group Group `json:"group"`
	// Exempt has, for each partition, the offset from which records are checked. It is nil if all are.
	Exempt []int64 `json:"exempt,omitempty"`
	// Hash is the hash that the earlier records have proven, or "".
	Hash Hash `json:"hash,omitempty"`
	// IsRescaled is set if a rescale has distributed the app's state, so that every key has to follow [Murmur2].
	IsRescaled bool `json:"rescaled,omitempty"`
	// IsDoubtful is set if some of the earlier records may not be where [Murmur2] puts them.
	IsDoubtful bool `json:"doubtful,omitempty"`
}

// Checked says how far an input is known to have no strays.
type Checked struct {
	Group Group `json:"group"`
	// Offsets has the first unchecked offset of each partition.
	Offsets []int64 `json:"offsets"`
}

// Stray names a misplaced record at which a group has stopped.
type Stray struct {
	Group     Group `json:"group"`
	Partition int32 `json:"partition"`
	Offset    int64 `json:"offset"`
}

// Sighting says in which partition a key was found.
type Sighting struct {
	// Key is a 64-bit hash. The key itself may be large or personal.
	Key       uint64 `json:"k"`
	Partition int32  `json:"p"`
	// Fits has one bit for each of the hashes, which is set if that hash chooses Partition.
	Fits uint8 `json:"f"`
}

// IDOf returns the [Sighting.Key] for a key.
func IDOf(key []byte) uint64 { return xxhash.Sum64(key) }

// Sight returns the sighting of a key in one of the input's partitions.
func (in Input) Sight(key []byte, partition int32) Sighting {
	s := Sighting{Key: IDOf(key), Partition: partition}
	for i := range hashes {
		if hashes[i].partitionOf(key, in.Partitions) == partition {
			s.Fits |= 1 << i
		}
	}
	return s
}

func (s Sighting) fits(hash int) bool { return s.Fits&(1<<hash) != 0 }

func (s Sighting) defiesMurmur2() bool { return !s.fits(0) }

// Validate returns an error for a note that no process can have written.
func (n Note) Validate() error {
	groups := []Group{{Inputs: []Input{n.Input}}}
	if n.Start != nil {
		groups = append(groups, n.Start.Group)
	}
	if n.Stray != nil {
		groups = append(groups, n.Stray.Group)
	}
	for _, g := range groups {
		if !slices.Contains(g.Inputs, n.Input) {
			return errors.New("its group lacks its topic")
		}
		if slices.ContainsFunc(g.Inputs, func(in Input) bool { return in.Partitions < 2 }) {
			return errors.New("a topic has fewer than two partitions")
		}
	}
	return nil
}
