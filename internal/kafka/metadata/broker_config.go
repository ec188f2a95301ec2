package metadata

import (
	"math"
	"slices"
	"strings"
)

// DynamicKey describes a broker setting that can be changed at run time, either per broker or cluster-wide.
type DynamicKey struct {
	ConfigKey
	// ClusterOnly settings can't be set per broker, because the controller uses them.
	ClusterOnly bool
	// topicDefault is true if this setting provides the default for a topic setting.
	topicDefault bool
}

// dynamicKeys is sorted by name.
var dynamicKeys = makeDynamicKeys()

func makeDynamicKeys() []DynamicKey {
	keys := []DynamicKey{
		{ConfigKey: ConfigKey{Name: LeaderThrottle, Type: LongConfig, Default: maxInt64,
			Doc: "Bytes per second that the broker sends to throttled replicas that are not in sync."}},
		{ConfigKey: ConfigKey{Name: FollowerThrottle, Type: LongConfig, Default: maxInt64,
			Doc: "Bytes per second that the broker fetches for throttled replicas that are not in sync."}},
		{ConfigKey: ConfigKey{Name: CordonedLogDirs, Type: ListConfig, check: checkCordon,
			Doc: "Set to '*' to stop placing new replicas on a broker. Existing replicas stay."}},
	}
	// Kafka operators and cluster management tools set these at run time, so accept them even though they have no effect.
	for name, standard := range map[string]string{
		"background.threads": "10", "log.cleaner.io.buffer.size": "524288", "log.cleaner.threads": "1", "num.io.threads": "8",
		"num.network.threads": "3", "num.recovery.threads.per.data.dir": "2", "num.replica.fetchers": "1",
	} {
		keys = append(keys, DynamicKey{ConfigKey: ConfigKey{Name: name, Type: IntConfig, Default: standard,
			Doc: "Size of a Kafka thread pool or buffer.", Unused: "Leat has no such pool or buffer"}})
	}
	for _, k := range limitKeys {
		keys = append(keys, DynamicKey{ConfigKey: k})
	}
	for _, k := range topicKeys {
		for _, s := range k.Synonyms {
			key := DynamicKey{ConfigKey: k, topicDefault: true, ClusterOnly: s.Name == "min.insync.replicas" || s.Name == "unclean.leader.election.enable"}
			key.Name = s.Name
			key.Doc = "The default of the topic configuration " + k.Name + ". " + k.Doc
			keys = append(keys, key)
		}
	}
	slices.SortFunc(keys, func(a, b DynamicKey) int { return strings.Compare(a.Name, b.Name) })
	return keys
}

// LookupDynamicKey returns the description of a broker configuration that can be changed at run
// time.
func LookupDynamicKey(name string) (*DynamicKey, bool) {
	n, ok := slices.BinarySearchFunc(dynamicKeys, name, func(k DynamicKey, name string) int { return strings.Compare(k.Name, name) })
	if !ok {
		return nil, false
	}
	return &dynamicKeys[n], true
}

// Normalize checks a value and returns its normal form. See [ConfigKey.Normalize].
func (k *DynamicKey) Normalize(value string) (string, error) {
	if !k.topicDefault {
		return k.ConfigKey.Normalize(value)
	}
	if _, _, _, _, err := TopicDefault(k.Name, value); err != nil {
		return "", err
	}
	// TopicDefault has already checked the bounds, which may be in a different unit.
	unbounded := k.ConfigKey
	unbounded.min = math.MinInt64
	return unbounded.Normalize(value)
}
