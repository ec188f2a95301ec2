package stores

import (
	"github.com/leatlog/leat/internal/plan/shape"
	"github.com/leatlog/leat/topology/internal/run"
)

// ShapeOf describes the type that a serde writes.
func ShapeOf(s run.Format) shape.Shape { return typeVersion(1, Untagged(s)).Shape }
