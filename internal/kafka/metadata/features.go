package metadata

import "slices"

// Features with a finalized level in the metadata log (KIP-584, KIP-1022).
const (
	// VersionFeature is the metadata log's format version. It uses Kafka's numbering, so that Kafka's tools can display a
	// release name.
	VersionFeature = "metadata.version"
	// ELRFeature enables eligible leader replicas at level 1 (KIP-966).
	ELRFeature = "eligible.leader.replicas.version"
	// GroupFeature enables the new consumer group protocol at level 1 (KIP-848).
	GroupFeature = "group.version"
	// TransactionFeature enables the second transaction protocol at level 2 (KIP-890).
	TransactionFeature = "transaction.version"
)

// metadataVersion is the only supported level of metadata.version. It corresponds to Kafka 4.1.
//
// Level 28 is taken by release afc7905, and the controller converts it to 27. So the next new level must be 29 or higher.
const metadataVersion = 27

// features is sorted by name. Level 0 means that a feature is disabled. A new cluster starts at the highest levels.
var features = []FeatureRange{
	{Name: ELRFeature, Max: 1},
	{Name: GroupFeature, Max: 1},
	{Name: VersionFeature, Min: metadataVersion, Max: metadataVersion},
	{Name: TransactionFeature, Max: 2},
}

// SupportedFeatures returns the features that this program supports, sorted by name.
func SupportedFeatures() []FeatureRange { return slices.Clone(features) }

// LookupFeature returns a supported feature.
func LookupFeature(name string) (FeatureRange, bool) {
	n := slices.IndexFunc(features, func(f FeatureRange) bool { return f.Name == name })
	if n < 0 {
		return FeatureRange{}, false
	}
	return features[n], true
}

// FeatureLevel returns the finalized level of a feature, 0 if there is none.
func (i *Image) FeatureLevel(name string) int16 { return i.features[name] }

// TopicConfigDefaults returns the default topic settings, keyed by their topic-level names. In order of precedence,
// they come from the broker's dynamic settings, the cluster-wide dynamic settings, and static, which holds the
// startup settings. Pass -1 as the broker to skip per-broker settings. The result may alias static.
func (i *Image) TopicConfigDefaults(broker int32, static map[string]string) map[string]string {
	merged := i.ApplicableDefaults(static)
	for _, layer := range []map[string]string{i.brokerConfigs[-1], i.brokerConfigs[broker]} {
		if len(layer) == 0 {
			continue
		}
		for n := range topicKeys {
			if value, ok := topicKeys[n].defaultIn(layer); ok {
				merged = copyWith(merged, topicKeys[n].Name, value, true)
			}
		}
	}
	return merged
}

// defaultIn looks up this topic setting's default in a broker's configuration.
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
