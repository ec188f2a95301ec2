package plan

import (
	"cmp"
	"fmt"
	"hash/crc32"
	"slices"
)

// Deployment is what the tasks of a program need to know about the deploys of its app. The zero value is that of an app that has
// never changed. It is immutable.
type Deployment struct {
	// Generation is that of the program.
	Generation int64
	// Backfills are those that some task may not have done, in the order in which a task does them.
	Backfills []Backfill
	// Began has the [deploy.Start.Time] of the stores with windows that a deploy has added, by their names.
	Began map[string]int64
	// Fields has the last generation that has added a field to the values of a store, by its name.
	Fields map[string]int64
	// Ranks are sorted by Number.
	Ranks []Rank
}

// Backfill passes the rows of a table to the operators that one deploy has added behind it.
type Backfill struct {
	Generation int64
	// Store is the store of the table.
	Store string
	// Receivers has the operators that get the rows. Those with the value false were there before, and only pass them on.
	Receivers map[string]bool
	// Unreached has new operators behind the table that cannot get its rows, because these would pass a topic that older ones read too.
	Unreached []string
}

// ID returns a name for checkpoint.Deployed.Table.
func (b *Backfill) ID() uint32 { return crc32.ChecksumIEEE(fmt.Append(nil, b.Generation, b.Store)) }

// BackfillsOf returns the backfills of a sub-topology.
func (d *Deployment) BackfillsOf(sub *SubTopology) []Backfill {
	return slices.DeleteFunc(slices.Clone(d.Backfills), func(b Backfill) bool {
		return !slices.ContainsFunc(sub.Operators, func(o Operator) bool { return o.Store == b.Store })
	})
}

// DeployedContext is the [Context] of a task that knows the deploys of its app.
type DeployedContext interface {
	// Deployment does not change while the task runs.
	Deployment() *Deployment
}

// Backfiller is a [Processor] with tables.
type Backfiller interface {
	// Backfill passes on the rows of a table whose encoded keys are not before from. It stops after limit rows, or earlier if
	// Context.Interrupted reports true. next is the argument for the following call, or nil if no row is left.
	Backfill(b *Backfill, from []byte, limit int) (rows int, next []byte, err error)
}

// RankGap is the distance between two ranks of a new app. It has room for ten deploys that each add something at the same place.
const RankGap = 1 << 10

// Rank is the [Turn.Rank] of a source, or of the timers of an operator.
type Rank struct {
	// Name is `topic NAME` for a source. For an operator it is the name of its store, or else its own.
	Name string `json:"name"`
	// Number is the [Operator.Rank] in the program.
	Number int32 `json:"number"`
	Rank   int32 `json:"rank"`
}

// FirstRank returns the rank for a number in an app that has never changed.
func FirstRank(number int32) int32 { return (number + 1) * RankGap }

// Rank returns the [Turn.Rank] for the [Source.Rank] or the [Operator.Rank] of the program. d is nil for an app that has never changed.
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
