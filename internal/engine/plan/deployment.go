package plan

import (
	"cmp"
	"encoding/base64"
	"fmt"
	"hash/crc32"
	"slices"

	"github.com/leatlog/leat/state"
)

// Deployment is what tasks need to know about their app's deploy history. Package deploy computes it from the manifest.
// It is immutable, and the zero value describes an app that has never changed.
type Deployment struct {
	// Generation identifies the running program. It counts the deploys that added or replaced a store or an output.
	Generation int64
	// Backfills lists the backfills that some task may not have finished, in the order in which tasks run them.
	Backfills []Backfill
	// Began maps each windowed store that a deploy added to the event time at which the store started.
	Began map[string]int64
	// Ranks decide which source or timer goes first when event times are equal. They are sorted by Number.
	Ranks []Rank
	// Rebuilt says how far the adopted rebuilds had advanced in their ordered sources. A record with an earlier turn is
	// out of order for a rebuilt store, even if the app's own task has never seen a later record.
	Rebuilt Turns
	// HeadStart describes the records that the last rebuild has processed before the app.
	HeadStart HeadStart
}

// HeadStart names the stores that are ahead of the app's offsets, and says by how much. Package cut explains why.
type HeadStart struct {
	Stores []string
	Inputs []HeadStartInput
}

// HeadStartInput has a rebuild's final offsets in one input topic.
type HeadStartInput struct {
	Topic string
	// TopicID is in base64, or is "" if the cluster has no IDs.
	TopicID string
	Offsets []int64
}

// Until returns the offset below which the stores include a partition's records, or 0 if they aren't ahead there. That
// is also the case if the topic has been recreated.
func (h HeadStart) Until(topic string, id [16]byte, partition int32) int64 {
	for _, in := range h.Inputs {
		isRecreated := in.TopicID != "" && in.TopicID != base64.RawURLEncoding.EncodeToString(id[:])
		if in.Topic == topic && !isRecreated && int(partition) < len(in.Offsets) {
			return in.Offsets[partition]
		}
	}
	return 0
}

// Turns holds turns by full topic name and partition.
type Turns map[string][]Turn

// At returns a partition's turn. If the partition has none, the result's time is [NoTime].
func (t Turns) At(topic string, partition int) Turn {
	if partition >= len(t[topic]) {
		return Turn{Time: NoTime}
	}
	return t[topic][partition]
}

// Backfill sends a table's existing rows to the operators that one deploy added downstream of the table, or to
// the outputs that the deploy has to correct.
type Backfill struct {
	Generation int64
	// Store names the table's store.
	Store string
	// Receivers holds the operators that receive the rows. The value is false for an existing operator that only
	// forwards them.
	Receivers map[string]bool
	// Unreached lists new operators that can't be backfilled, because the rows would pass through a topic that existing
	// operators read too. The deploy is then refused.
	Unreached []string
	// Corrects names an existing output whose rows a deploy has made outdated, or is "" if the receivers are new.
	Corrects string
	// Previous is the table's store from before a rebuild, or nil. If it is set, only the differences are sent.
	Previous        *state.Spec
	PreviousWindows *Windows
}

// ID identifies the backfill in a task's checkpoint.
func (b *Backfill) ID() uint32 {
	return crc32.ChecksumIEEE(fmt.Append(nil, b.Generation, b.Store, b.Corrects, b.Previous != nil))
}

// BackfillsOf returns the backfills of a sub-topology.
func (d *Deployment) BackfillsOf(sub *SubTopology) []Backfill {
	return slices.DeleteFunc(slices.Clone(d.Backfills), func(b Backfill) bool {
		return !slices.ContainsFunc(sub.Operators, func(o Operator) bool { return o.Store == b.Store })
	})
}

// DeployedContext is a [Context] that knows its app's deploy history.
type DeployedContext interface {
	// Deployment does not change while the task runs.
	Deployment() *Deployment
}

// Backfiller is a [Processor] with tables.
type Backfiller interface {
	// Backfill emits a table's rows, starting at the encoded key from. It stops after limit rows, or when
	// Context.Interrupted reports true. next is the key at which to resume, or nil if no rows are left.
	Backfill(b *Backfill, from []byte, limit int) (rows int, next []byte, err error)
}

// RankGap is the distance between adjacent ranks in a new app. It leaves room for ten deploys that each insert a source
// or timer at the same position.
const RankGap = 1 << 10

// Rank assigns a [Turn.Rank] to a source or to an operator's timers.
//
// The compiler numbers sources and timers from 0, so adding one can renumber the others. Records in flight would then
// compare wrongly with new ones. Turns therefore use ranks, which stay stable across deploys.
type Rank struct {
	// Name is `topic NAME` for a source. For timers it is the operator's store name, or else the operator's name.
	Name string `json:"name"`
	// Number is the [Operator.Rank] in the program.
	Number int32 `json:"number"`
	Rank   int32 `json:"rank"`
}

// FirstRank converts a compiler-assigned [Operator.Rank] to a [Turn.Rank], for an app that has never changed.
func FirstRank(number int32) int32 { return (number + 1) * RankGap }

// Rank translates a compiler-assigned [Source.Rank] or [Operator.Rank] into a [Turn.Rank]. d may be nil for an app that
// has never changed.
func (d *Deployment) Rank(number int32) int32 {
	switch {
	case number == LastRank:
		return LastRank
	case d == nil || len(d.Ranks) == 0:
		return FirstRank(number)
	}
	i, _ := slices.BinarySearchFunc(d.Ranks, number, func(r Rank, number int32) int { return cmp.Compare(r.Number, number) })
	return d.Ranks[min(i, len(d.Ranks)-1)].Rank
}
