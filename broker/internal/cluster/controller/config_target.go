package controller

import (
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/internal/kafka/metadata"
	"github.com/leatlog/leat/internal/kafka/wire"
)

// Clients can configure groups that don't exist, and every node keeps all group configurations in memory. These
// limits cap that memory at about 100 MiB.
const (
	maxConfiguredGroups  = 25_000
	maxConfiguredGroupID = 1024
)

// configTarget is a resource whose configuration is altered.
type configTarget struct {
	resource metadata.Resource
	name     string
	was      map[string]string
	topicID  metadata.UUID // zero for other resources
}

// change returns the change that sets one of the target's settings, or removes it if value is nil.
func (t *configTarget) change(key string, value *string) *metadata.ConfigChange {
	if t.resource == metadata.TopicResource {
		return metadata.TopicConfigChange(t.name, t.topicID, key, value)
	}
	return &metadata.ConfigChange{Resource: t.resource, Name: t.name, Key: key, Value: value}
}

// target looks up a resource and its current configuration. An empty broker name means all brokers.
func (c *Controller) target(kind kmsg.ConfigResourceType, name string, count int) (configTarget, *kerr.Error) {
	if count > 1 {
		return configTarget{}, wire.Errorf(kerr.InvalidRequest, "Each resource must appear at most once.")
	}
	switch kind {
	case kmsg.ConfigResourceTypeTopic:
		t, err := c.findTopic(&name, metadata.UUID{})
		if err != nil {
			return configTarget{}, err
		}
		return configTarget{resource: metadata.TopicResource, name: name, was: t.Config, topicID: t.ID}, nil
	case kmsg.ConfigResourceTypeGroupConfig:
		switch {
		case name == "":
			return configTarget{}, wire.Errorf(kerr.InvalidRequest, "Default group resources are not allowed.")
		case len(name) > maxConfiguredGroupID:
			return configTarget{}, wire.Errorf(kerr.InvalidRequest, "Only groups whose ID is at most %d bytes long can be configured.", maxConfiguredGroupID)
		}
		return configTarget{resource: metadata.GroupResource, name: name, was: c.image.GroupConfig(name)}, nil
	case kmsg.ConfigResourceTypeBroker:
		if name == "" {
			return configTarget{resource: metadata.BrokerResource, name: "", was: c.image.BrokerConfig(-1)}, nil
		}
		id, err := strconv.ParseInt(name, 10, 32)
		if err != nil || id < 0 {
			return configTarget{}, wire.Errorf(kerr.InvalidRequest, "Invalid broker name %.100s", name)
		}
		if _, ok := c.image.Broker(int32(id)); !ok {
			return configTarget{}, wire.Errorf(kerr.BrokerIDNotRegistered, "No broker with id %d found.", id)
		}
		return configTarget{resource: metadata.BrokerResource, name: strconv.Itoa(int(id)), was: c.image.BrokerConfig(int32(id))}, nil
	case kmsg.ConfigResourceTypeBrokerLogger:
		return configTarget{}, wire.Errorf(kerr.InvalidRequest, "AlterConfigs cannot change the level of a logger. Use IncrementalAlterConfigs.")
	}
	return configTarget{}, wire.Errorf(kerr.InvalidRequest, "Configurations of resource type %d are not supported by this version.", kind)
}

// key returns the description of the named setting. It fails if the setting is unknown or can't be changed for this
// target.
func (t *configTarget) key(name string) (*metadata.ConfigKey, *kerr.Error) {
	key, ok := t.resource.LookupKey(name)
	switch {
	case !ok && t.resource == metadata.BrokerResource:
		return nil, wire.Errorf(kerr.InvalidRequest, "Cannot update these configs dynamically: Set(%.100s)", name)
	case !ok:
		return nil, wire.Errorf(kerr.InvalidConfig, "Unknown %s config name: %.100s", t.resource, name)
	case key.ClusterOnly && t.name != "":
		return nil, wire.Errorf(kerr.InvalidConfig, "%s cannot be set for one broker. Set it for all brokers.", name)
	}
	return key, nil
}

// normalizeTargetConfig validates the target's complete new configuration and returns it in canonical form.
func (c *Controller) normalizeTargetConfig(t *configTarget, next map[string]string) (map[string]string, *kerr.Error) {
	switch t.resource {
	case metadata.TopicResource:
		normal, err := c.normalizeConfig(t.name, next)
		if err != nil {
			return nil, err
		}
		if err := c.checkProtection(t, normal); err != nil {
			return nil, err
		}
		return c.pinIfProtected(normal), nil
	case metadata.GroupResource:
		normal, err := c.cfg.Groups.Normalize(next)
		return normal, invalidConfig(err)
	}
	if err := checkSizes(next); err != nil {
		return nil, err
	}
	normal := make(map[string]string, len(next))
	for _, name := range metadata.ConfigNames(next) {
		key, refusal := t.key(name)
		if refusal != nil {
			return nil, refusal
		}
		value, err := key.Normalize(next[name])
		if err != nil {
			return nil, invalidConfig(err)
		}
		normal[name] = value
	}
	_, kept := next[metadata.MinInSyncKey]
	_, had := t.was[metadata.MinInSyncKey]
	_, static := c.cfg.TopicDefaults[metadata.MinInSyncKey]
	if removed := had && !kept; removed && static { // refuse, because minInSyncDefault would just store the setting again
		return nil, wire.Errorf(kerr.InvalidConfig,
			"Cluster-level %s cannot be removed while the controller is started with it. Remove it from the settings of all nodes first.", metadata.MinInSyncKey)
	}
	return normal, nil
}

// proposeConfigs proposes configuration changes, along with the partition changes that they cause, in one entry. For
// example, enabling unclean elections can give an offline partition a leader.
func (c *Controller) proposeConfigs(changes []metadata.Change) {
	if !slices.ContainsFunc(changes, changesUncleanElections) {
		c.propose(changes)
		return
	}
	wasUnclean := map[metadata.UUID]bool{}
	for _, t := range c.image.Topics() {
		wasUnclean[t.ID] = c.rules(t).unclean
	}
	was := c.image
	c.speculate(changes)
	var edits []metadata.Change
	for _, t := range c.image.Topics() {
		rules := c.rules(t)
		if rules.unclean == wasUnclean[t.ID] {
			continue
		}
		for n := range t.Partitions {
			if change := editPartition(t.ID, &t.Partitions[n], rules).finish(); change != nil {
				edits = append(edits, change)
			}
		}
	}
	c.image = was
	c.propose(append(edits, changes...))
}

func changesUncleanElections(change metadata.Change) bool {
	config, ok := change.(*metadata.ConfigChange)
	return ok && config.Key == uncleanEnable
}

// minInSyncDefault stores this node's static min.insync.replicas in the metadata log, because all nodes must
// use the same value for eligible leader replicas. If the setting is unset, nothing needs to be stored: every
// node derives the same minimum from a partition's replication factor.
func (c *Controller) minInSyncDefault() []metadata.Change {
	value, configured := c.cfg.TopicDefaults[metadata.MinInSyncKey]
	_, stored := c.image.BrokerConfig(-1)[metadata.MinInSyncKey]
	if !configured || stored {
		return nil
	}
	return []metadata.Change{&metadata.ConfigChange{Resource: metadata.BrokerResource, Key: metadata.MinInSyncKey, Value: &value}}
}
