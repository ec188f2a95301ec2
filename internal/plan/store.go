package plan

import (
	"fmt"

	"github.com/leatlog/leat/internal/plan/shape"
)

// StoredType is one of the user's types in a store or an internal topic. A store can have several, such as the keys and
// the values of both streams of a join.
type StoredType struct {
	// Role is unique in the store or topic, and names the type in messages: "keys", "values" and so on.
	Role string `json:"role"`
	// Key is set for keys. Their bytes decide the partition and the row, so they must not change at all.
	Key bool `json:"key,omitempty"`
	// Versions lists the versions that the program can read, oldest first. The program writes the last one. Without
	// migrations there is only version 1.
	Versions []TypeVersion `json:"versions"`
	// Uniform is set if a deploy applies the migrations to all values at once. Otherwise a type with migrations has a tag in
	// each value, and any mix of its versions can be stored.
	Uniform bool `json:"uniform,omitempty"`
	// Serde is the program's serde. It is nil in a manifest that was decoded.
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

// HasMigrations reports whether the program declares earlier versions of the type.
func (t StoredType) HasMigrations() bool { return len(t.Versions) > 1 }

// HasTags reports whether the program writes the version into each value.
func (t StoredType) HasTags() bool { return t.HasMigrations() && !t.Uniform }

// MigratedFormat returns the name of the serde that wraps another serde and tags each value with its version.
func MigratedFormat(serde string) string { return "migrated(" + serde + ")" }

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

// TotalFormat is the format in which a Mean, or a Sum of floats, stores its values. Its Go type is internal.
const TotalFormat = "total"

// Some stores have an index: a second store that orders the same rows differently. A TTL and an outer join need them by
// timestamp, while session and sliding windows need them by key. For sliced windows, the index holds merged slices.
//
// An index is named after its store, followed by IndexSuffix. IndexFormat is the format of its keys.
const (
	IndexSuffix = "-index"
	IndexFormat = "index"
)
