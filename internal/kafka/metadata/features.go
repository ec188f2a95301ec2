package metadata

import (
	"maps"
	"slices"
)

// Features with a finalized level in the metadata log (KIP-584, KIP-1022).
const (
	// VersionFeature is the format of the metadata log. It has the same numbers as in Kafka, so
	// that tools show a release for them.
	VersionFeature = "metadata.version"
	// ELRFeature enables eligible leader replicas at level 1 (KIP-966).
	ELRFeature = "eligible.leader.replicas.version"
	// GroupFeature enables the consumer protocol of groups at level 1 (KIP-848).
	GroupFeature = "group.version"
	// TransactionFeature enables the second transaction protocol at level 2 (KIP-890).
	TransactionFeature = "transaction.version"
)

// metadataVersion is the only level of metadata.version so far. It is that of Kafka 4.1.
const metadataVersion = 27

type Feature struct {
	Name     string
	Min, Max int16 // levels; 0 means that the feature is disabled
	Default  int16 // level of a new cluster
}

// features is sorted by name.
var features = []Feature{
	{Name: ELRFeature, Max: 1, Default: 1},
	{Name: GroupFeature, Max: 1, Default: 1},
	{Name: VersionFeature, Min: metadataVersion, Max: metadataVersion, Default: metadataVersion},
	{Name: TransactionFeature, Max: 2, Default: 2},
}

// SupportedFeatures returns the features that this program supports, sorted by name.
func SupportedFeatures() []Feature { return slices.Clone(features) }

// FeatureRanges returns the features that this program supports, for the registration of a broker.
func FeatureRanges() []FeatureRange {
	ranges := make([]FeatureRange, len(features))
	for n, f := range features {
		ranges[n] = FeatureRange{Name: f.Name, Min: f.Min, Max: f.Max}
	}
	return ranges
}

// LookupFeature returns a supported feature.
func LookupFeature(name string) (Feature, bool) {
	n := slices.IndexFunc(features, func(f Feature) bool { return f.Name == name })
	if n < 0 {
		return Feature{}, false
	}
	return features[n], true
}

// FeatureLevel returns the finalized level of a feature, 0 if there is none.
func (i *Image) FeatureLevel(name string) int16 { return i.features[name] }

// TopicConfigDefaults returns the defaults for topics that do not set a configuration, by the name
// of the topic configuration. The dynamic configuration of the broker takes precedence over that of
// all brokers, and that over static, which was set at the start of the program. broker -1 stands
// for no broker. The result may be static itself.
func (i *Image) TopicConfigDefaults(broker int32, static map[string]string) map[string]string {
	merged := i.ApplicableDefaults(static)
	for _, layer := range []map[string]string{i.brokerConfigs[-1], i.brokerConfigs[broker]} {
		if len(layer) == 0 {
			continue
		}
		merged = maps.Clone(merged)
		if merged == nil {
			merged = map[string]string{}
		}
		for n := range topicKeys {
			if value, ok := topicKeys[n].defaultIn(layer); ok {
				merged[topicKeys[n].Name] = value
			}
		}
	}
	return merged
}

// defaultIn returns the default that the configuration of a broker sets.
func (k *ConfigKey) defaultIn(broker map[string]string) (string, bool) {
	for _, s := range k.Synonyms {
		if v, ok := broker[s.Name]; ok {
			if _, value, _, ok, err := TopicDefault(s.Name, v); ok && err == nil {
				return value, true
			}
		}
	}
	return "", false
}
