package handler

import (
	"cmp"
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/internal/kafka/metadata"
	"github.com/leatlog/leat/internal/kafka/wire"
)

// DescribeConfigs (key 32), versions 1 to 4: KIP-133, KIP-226 (sources and
// synonyms), KIP-569 (types and documentation).

func describeConfigs(h *Handler, _ *wire.Request, body *kmsg.DescribeConfigsRequest,
	response *kmsg.DescribeConfigsResponse) *kerr.Error {
	image := h.Image()
	type key struct {
		kind kmsg.ConfigResourceType
		name string
	}
	described := seen[key]{} // skip duplicates, or a small request could produce a huge response
	for i := range body.Resources {
		asked := &body.Resources[i]
		if described.again(key{asked.ResourceType, asked.ResourceName}) {
			continue
		}
		r := kmsg.DescribeConfigsResponseResource{ResourceType: asked.ResourceType, ResourceName: asked.ResourceName}
		configs, err := h.describeResource(image, asked)
		if err != nil {
			r.ErrorCode = err.Code
			r.ErrorMessage = &err.Description
		}
		for n := range configs {
			c := &configs[n]
			if len(asked.ConfigNames) > 0 && !slices.Contains(asked.ConfigNames, c.Name) {
				continue
			}
			if !body.IncludeSynonyms {
				c.ConfigSynonyms = nil
			}
			if !body.IncludeDocumentation {
				c.Documentation = nil
			}
			r.Configs = append(r.Configs, *c)
		}
		response.Resources = append(response.Resources, r)
	}
	return nil
}

// describeResource returns all configurations of a resource.
func (h *Handler) describeResource(image *metadata.Image, r *kmsg.DescribeConfigsRequestResource) ([]metadata.DescribedConfig, *kerr.Error) {
	switch r.ResourceType {
	case kmsg.ConfigResourceTypeTopic:
		if err := metadata.ValidateTopicName(r.ResourceName); err != nil {
			return nil, wire.Errorf(kerr.InvalidTopicException, "%v", err)
		}
		t, ok := image.Topic(r.ResourceName)
		if !ok {
			return nil, wire.Errorf(kerr.UnknownTopicOrPartition, "This server does not host this topic-partition.")
		}
		return image.DescribeTopicConfigs(t.Config, t.ReplicationFactor(), h.NodeID, h.Config.TopicDefaults), nil
	case kmsg.ConfigResourceTypeGroupConfig:
		if r.ResourceName == "" {
			return nil, wire.Errorf(kerr.InvalidRequest, "Group name must not be empty")
		}
		return image.DescribeGroupConfigs(r.ResourceName, h.Config.GroupDefaults), nil
	case kmsg.ConfigResourceTypeBrokerLogger:
		return h.describeLogger(r.ResourceName)
	case kmsg.ConfigResourceTypeBroker:
		if r.ResourceName == "" {
			return brokerConfigs(nil, nil, image.BrokerConfig(-1)), nil // only what was set at run time for all brokers
		}
		id, err := strconv.ParseInt(r.ResourceName, 10, 32)
		if err != nil {
			return nil, wire.Errorf(kerr.InvalidRequest, "Broker id must be an integer, but it is: %.100s", r.ResourceName)
		}
		if int32(id) != h.NodeID {
			return nil, wire.Errorf(kerr.InvalidRequest, "Unexpected broker id, expected %d or empty string, but received %d", h.NodeID, id)
		}
		return brokerConfigs(h.brokerSettings(image), image.BrokerConfig(h.NodeID), image.BrokerConfig(-1)), nil
	}
	return nil, wire.Errorf(kerr.InvalidRequest, "Unsupported resource type: %d", r.ResourceType)
}

// brokerSettings returns the broker's static settings, and fills in the defaults that depend on the cluster's size.
func (h *Handler) brokerSettings(image *metadata.Image) []BrokerSetting {
	defaults := image.TopicConfigDefaults(-1, h.Config.TopicDefaults)
	minInSync := func(configuredReplication int16) string {
		return metadata.DefaultMinInSync(int(image.DefaultReplicationFactor(configuredReplication)))
	}
	settings := slices.Clone(h.Config.Broker)
	for n := range settings {
		s := &settings[n]
		switch s.Name {
		case metadata.DefaultReplicationKey, "offsets.topic.replication.factor", "transaction.state.log.replication.factor":
			s.Default = strconv.Itoa(int(image.DefaultReplicationFactor(0)))
			s.Value = cmp.Or(s.Value, s.Default)
		case "transaction.state.log.min.isr":
			s.Default = cmp.Or(defaults[metadata.MinInSyncKey], minInSync(h.Config.TransactionsReplication))
			s.Value = cmp.Or(s.Value, s.Default)
		case metadata.MinInSyncKey:
			s.Default = minInSync(h.Config.DefaultReplication)
			s.Value = cmp.Or(image.ApplicableDefaults(h.Config.TopicDefaults)[s.Name], s.Default)
		}
	}
	return settings
}

// brokerConfigs returns the settings of the broker, including the values that were set at run time
// for this broker and for all brokers.
func brokerConfigs(settings []BrokerSetting, broker, cluster map[string]string) []metadata.DescribedConfig {
	configs := make([]metadata.DescribedConfig, 0, len(settings))
	shown := map[string]bool{}
	for i := range settings {
		s := &settings[i]
		shown[s.Name] = true
		key := metadata.ConfigKey{Name: s.Name, Type: s.Type, Doc: s.Doc}
		values := dynamicValues(s.Name, broker, cluster)
		if s.Value != s.Default {
			values = append(values, metadata.ConfigValue{Name: s.Name, Value: &s.Value, Source: kmsg.ConfigSourceStaticBrokerConfig})
		}
		c := key.Describe(append(values, metadata.ConfigValue{Name: s.Name, Value: &s.Default, Source: kmsg.ConfigSourceDefaultConfig}))
		_, dynamic := metadata.LookupDynamicKey(s.Name)
		c.ReadOnly = !dynamic
		configs = append(configs, c)
	}
	for _, layer := range []map[string]string{broker, cluster} {
		for _, name := range metadata.ConfigNames(layer) {
			if !shown[name] { // set at run time under a synonym, such as log.retention.hours
				shown[name] = true
				configs = append(configs, dynamicConfig(name, broker, cluster))
			}
		}
	}
	return configs
}

func dynamicConfig(name string, broker, cluster map[string]string) metadata.DescribedConfig {
	key, ok := metadata.LookupDynamicKey(name)
	if !ok {
		key = &metadata.ConfigKey{Name: name}
	}
	return key.Describe(dynamicValues(name, broker, cluster))
}

func dynamicValues(name string, broker, cluster map[string]string) []metadata.ConfigValue {
	values := metadata.AddConfigValue(nil, kmsg.ConfigSourceDynamicBrokerConfig, broker, name)
	return metadata.AddConfigValue(values, kmsg.ConfigSourceDynamicDefaultBrokerConfig, cluster, name)
}
