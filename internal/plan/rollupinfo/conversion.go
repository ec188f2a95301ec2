package rollupinfo

import "errors"

// The formats of the rollups' stores and repartition topics before 0.1.
const (
	FirstFormat  = "rollup-1" // release 5b39a483
	SecondFormat = "rollup-2" // release 656e61fb
)

// ErrUnconvertible means that the old release can't have written what a [Converter] has read.
var ErrUnconvertible = errors.New("its rows or its records in flight have an unknown layout")

// Converter converts the state of a rollup from before 0.1. The operator supplies it, so that only programs with a rollup
// link the old formats.
type Converter interface {
	// Config encodes the program's rules and limits.
	Config() ([]byte, error)
	// Convert writes the same rows whenever it gets the same config and the same old state. The new rows include the records
	// in flight. losses describes the parts that it has left out.
	Convert(config []byte, old OldRollup, write func(Store, Rows) error) (losses []string, err error)
}

// Stage is one of a rollup's two operators.
type Stage int

// The stages.
const (
	Collector Stage = iota
	Merger
)

// Store names the store of one task.
type Store struct {
	Stage     Stage
	Partition int32
}

// Rows holds a store's values by key.
type Rows map[string][]byte

// OldRollup gives access to what an old release has left.
type OldRollup struct {
	Format              string
	Collectors, Mergers int32
	Read                func(Store) (Rows, error)
	// InFlight passes the values of the records that a merger hasn't processed to each.
	InFlight func(merger int32, each func(value []byte) error) error
}
