package inspect

import (
	"slices"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/kafka/metadata"
)

// IsProtected reports whether a topic with these settings is protected against the loss of its records.
func IsProtected(settings []client.ConfigEntry) bool {
	return slices.ContainsFunc(settings, func(e client.ConfigEntry) bool { return e.Name == metadata.ProtectedKey && e.Value == "true" })
}
