package plan

import (
	"fmt"

	"github.com/leatlog/leat/internal/engine/shape"
)

// StoredType is one of the user's types in a store or an internal topic. A store can have several, such as the keys and the values
// of both streams of a join.
type StoredType struct {
	// Role is unique in the store or topic, and names the type in messages: "keys", "values" and so on.
	Role string `json:"role"`
	// Key is set for keys. Their bytes decide the partition and the row, so they must not change at all.
	Key bool `json:"key,omitempty"`
	// Versions are those that the program can read, the oldest first. It writes the last one. Without migrations, a type has only
	// version 1. Any of them can be in a store, because a row changes its version only when it is written again.
	Versions []TypeVersion `json:"versions"`
	// Serde is the serde that reads all versions. It is nil in a manifest that was decoded.
	Serde any `json:"-"`
}

// PartialsRole is the role of the partial aggregates in a repartition topic.
const PartialsRole = "partial aggregates"

// TypeVersion is a version of a [StoredType].
type TypeVersion struct {
	Number int `json:"version"`
	// Serde is the name of the serde.
	Serde string      `json:"serde"`
	Shape shape.Shape `json:"shape,omitzero"`
}

// Current returns the version that the program writes.
func (t StoredType) Current() TypeVersion {
	if len(t.Versions) == 0 { // only in a damaged manifest
		return TypeVersion{}
	}
	return t.Versions[len(t.Versions)-1]
}

// MigratedFormat returns the name of the serde that adds the tag of a version to the values of another one.
func MigratedFormat(serde string) string { return "migrated(" + serde + ")" }

// RowsFormat returns the name of the serde that reads the columns of a database table into a Go type. A new field of another stored type
// starts as zero. But a column has a value in the database, and a row that never changes again would never get it.
func RowsFormat(goType string) string { return "debezium(" + goType + ")" }

// TTL is the time-to-live of the rows of a key-value store. The zero value keeps them forever.
type TTL struct {
	MS int64 `json:"ms"`
	// Wall is set if rows expire by the clock, and not by event time.
	Wall bool `json:"wall,omitempty"`
}

// String returns a description such as "1h0m0s of event time".
func (t TTL) String() string {
	switch {
	case t.MS == 0:
		return "unlimited"
	case t.Wall:
		return fmt.Sprintf("%v of wall time", duration(t.MS))
	}
	return fmt.Sprintf("%v of event time", duration(t.MS))
}

// Some stores have a second one with their rows in another order: by timestamp for a time-to-live, and by key for sessions
// and sliding windows. That of a store with slices has what was merged of them. IndexSuffix follows the name of the first store in
// its name, and IndexFormat is the format of its keys.
const (
	IndexSuffix = "-index"
	IndexFormat = "index"
)
