package metadata

import "fmt"

// ProtectedKey is the topic setting that makes brokers refuse requests that would lose the topic's records.
const ProtectedKey = "leat.protected"

// IsProtected reports whether a topic with these normalized settings is protected.
func IsProtected(config map[string]string) bool { return config[ProtectedKey] == "true" }

// TopicConfigChange returns the change that sets one of a topic's settings, or removes it if value is nil.
//
// [ProtectedKey] is stored as if it belonged to a group that is named after the topic's ID. If a 0.1 broker finds an
// unknown topic setting, it ignores all of the topic's settings and applies the default retention. During an upgrade
// or after a rollback, it would delete the very records that were to be protected. An unknown group setting has no
// effect on a 0.1 broker, and survives in its snapshots.
func TopicConfigChange(name string, id UUID, key string, value *string) *ConfigChange {
	if key == ProtectedKey {
		return &ConfigChange{Resource: GroupResource, Name: id.String(), Key: key, Value: value}
	}
	return &ConfigChange{Resource: TopicResource, Name: name, Key: key, Value: value}
}

// applyProtections applies the stored form of [ProtectedKey] to the topics' settings. It runs after all other changes,
// because a 0.1 snapshot lists group settings before topics.
func (a *applier) applyProtections() error {
	for _, stored := range a.protections {
		id, err := ParseUUID(stored.Name)
		if err != nil {
			return fmt.Errorf("%w: %s: %w", ErrInconsistent, ProtectedKey, err)
		}
		t, exists := a.lookup(id)
		if !exists { // a 0.1 broker keeps the setting when its topic is deleted
			continue
		}
		change := ConfigChange{Resource: TopicResource, Name: t.Name, Key: stored.Key, Value: stored.Value}
		if err := change.apply(a); err != nil {
			return err
		}
	}
	return nil
}
