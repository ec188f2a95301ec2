package controller

import "github.com/leatlog/leat/internal/kafka/metadata"

// The releases 1363a66 and afc7905 had two more levels of metadata.version, which no later release may use again. Their
// records are those of level 27. Level 26 only left out some fields, and level 28 announced users, ACLs and quotas.
const (
	oldLowerVersion  = 26
	convertedVersion = 27
	oldHigherVersion = 28
)

// convertOldVersion returns the change that replaces such a level, at which no broker could register.
func (c *Controller) convertOldVersion() []metadata.Change {
	if level := c.image.FeatureLevel(metadata.VersionFeature); level != oldLowerVersion && level != oldHigherVersion {
		return nil
	}
	return []metadata.Change{&metadata.FeatureChange{Name: metadata.VersionFeature, Level: convertedVersion}}
}
