package command

import (
	"github.com/leatlog/leat/internal/kafka/properties"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/schema/schemas"
	"github.com/leatlog/leat/topology/serde"
)

// SchemaConverter returns the converter for registry r, or a zero converter if r is nil.
func SchemaConverter(r *properties.Registry) plan.SchemaConverter {
	if r == nil {
		return plan.SchemaConverter{}
	}
	return schemas.Of((*serde.Registry)(r)).Converter()
}
