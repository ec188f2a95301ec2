package controller

import (
	"maps"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/leatlog/leat/internal/kafka/metadata"
	"github.com/leatlog/leat/internal/kafka/wire"
)

// The coordinators keep their only copy of groups and transactions in the internal topics. Retention would delete an
// offset that hasn't been committed again for a while, so these topics are always compacted, and nothing else.
const internalPolicy = "compact"

// InternalTopicRepaired reports that the controller has reset an internal topic's cleanup.policy.
type InternalTopicRepaired struct{ Topic string }

func (InternalTopicRepaired) notice() {}

// pinIfInternal returns a topic's settings, completed so that an internal topic doesn't inherit its cleanup.policy. It
// returns an error if an internal topic's settings ask for another policy.
func pinIfInternal(topic string, config map[string]string) (map[string]string, *kerr.Error) {
	if !metadata.IsInternal(topic) {
		return config, nil
	}
	pinned := map[string]string{cleanupPolicy: internalPolicy}
	maps.Copy(pinned, config)
	if policy := pinned[cleanupPolicy]; policy != internalPolicy {
		return nil, wire.Errorf(kerr.InvalidConfig, "Topic '%s' is internal, and %s=%.100s would lose groups or transactions. Keep %[2]s=%[4]s.",
			topic, cleanupPolicy, policy, internalPolicy)
	}
	return pinned, nil
}

// repairInternalTopics returns the changes that undo a cleanup.policy that Leat 0.2 accepted for an internal topic.
func (c *Controller) repairInternalTopics() (changes []metadata.Change) {
	for _, t := range c.image.Topics() {
		if metadata.IsInternal(t.Name) && t.Config[cleanupPolicy] != internalPolicy {
			changes = append(changes, metadata.TopicConfigChange(t.Name, t.ID, cleanupPolicy, new(internalPolicy)))
			c.note(InternalTopicRepaired{t.Name})
		}
	}
	return changes
}
