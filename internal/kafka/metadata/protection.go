package metadata

import "fmt"

// ProtectedKey is the topic setting that makes brokers refuse requests that would lose the topic's records.
const ProtectedKey = "leat.protected"

// IsProtected reports whether a topic with these normalized settings is protected.
func IsProtected(config map[string]string) bool { return config[ProtectedKey] == "true" }

// TopicConfigChange returns the change that sets one of a topic's settings, or removes it if value is nil.
//
// [ProtectedKey] is stored as if it belonged to a group that is named after the topic's ID. That form was chosen
// for clusters with 0.1 brokers, which ignored all of a topic's settings if one was unknown. It has to stay, because existing
// metadata logs and snapshots contain it.
func TopicConfigChange(name string, id UUID, key string, value *string) *ConfigChange {
	if key == ProtectedKey {
		return &ConfigChange{Resource: GroupResource, Name: id.String(), Key: key, Value: value}
	}
	return &ConfigChange{Resource: TopicResource, Name: name, Key: key, Value: value}
}

// applyProtections applies the stored form of [ProtectedKey] to the topics' settings. It runs after all other changes,
// because a snapshot from 0.1 lists group settings before topics. A quiet cluster can keep that snapshot indefinitely.
func (a *applier) applyProtections() error {
	for _, stored := range a.protections {
		id, err := ParseUUID(stored.Name)
		if err != nil {
			return fmt.Errorf("%w: %s: %w", ErrInconsistent, ProtectedKey, err)
		}
		t, exists := a.lookup(id)
		if !exists { // a 0.1 broker kept the setting when its topic was deleted
			continue
		}
		change := ConfigChange{Resource: TopicResource, Name: t.Name, Key: stored.Key, Value: stored.Value}
		if err := change.apply(a); err != nil {
			return err
		}
	}
	return nil
}
