package metadata

import (
	"math"
	"slices"
	"strings"
)

// DynamicKey describes a broker configuration that can be changed at run time, for one broker or
// for all brokers.
type DynamicKey struct {
	ConfigKey
	// ClusterOnly means that it can be set only for all brokers, because the controller uses it.
	ClusterOnly bool
	// topicDefault means that it sets the default of a topic configuration.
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
			Doc: "Set to '*' on a broker that must not get more replicas. Its replicas stay."}},
	}
	// Operators of Kafka tune these while the broker runs, and tools that manage a cluster set them.
	for name, standard := range map[string]string{
		"background.threads": "10", "log.cleaner.io.buffer.size": "524288", "log.cleaner.threads": "1", "num.io.threads": "8",
		"num.network.threads": "3", "num.recovery.threads.per.data.dir": "2", "num.replica.fetchers": "1",
	} {
		keys = append(keys, DynamicKey{ConfigKey: ConfigKey{Name: name, Type: IntConfig, Default: standard,
			Doc: "Size of a thread pool or buffer of Kafka.", Unused: "Leat has no such pool or buffer"}})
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
	// The bounds of the topic configuration may be in another unit, and TopicDefault has checked them.
	unbounded := k.ConfigKey
	unbounded.min = math.MinInt64
	return unbounded.Normalize(value)
}
