package metadata

import (
	"math"
	"slices"
	"strings"
)

// dynamicKeys lists the broker settings that can be changed at run time, either per broker or cluster-wide. It is
// sorted by name.
var dynamicKeys = makeDynamicKeys()

func makeDynamicKeys() []ConfigKey {
	keys := []ConfigKey{
		{Name: LeaderThrottle, Type: LongConfig, Default: maxInt64,
			Doc: "Bytes per second that the broker sends to throttled replicas that are not in sync."},
		{Name: FollowerThrottle, Type: LongConfig, Default: maxInt64,
			Doc: "Bytes per second that the broker fetches for throttled replicas that are not in sync."},
		{Name: CordonedLogDirs, Type: ListConfig, check: checkCordon,
			Doc: "Set to '*' to stop placing new replicas on a broker. Existing replicas stay."},
	}
	// Kafka operators and cluster management tools set these at run time, so accept them even though they have no effect.
	for name, standard := range map[string]string{
		"background.threads": "10", "log.cleaner.io.buffer.size": "524288", "log.cleaner.threads": "1", "num.io.threads": "8",
		"num.network.threads": "3", "num.recovery.threads.per.data.dir": "2", "num.replica.fetchers": "1",
	} {
		keys = append(keys, ConfigKey{Name: name, Type: IntConfig, Default: standard,
			Doc: "Size of a Kafka thread pool or buffer.", Unused: "Leat has no such pool or buffer"})
	}
	keys = append(keys, limitKeys...)
	for _, k := range topicKeys {
		for _, s := range k.Synonyms {
			key := k
			key.Name = s.Name
			key.ClusterOnly = s.Name == "min.insync.replicas" || s.Name == "unclean.leader.election.enable"
			key.topicDefault = true
			key.min = math.MinInt64 // TopicDefault checks the bounds, which may be in a different unit
			key.Doc = "The default of the topic configuration " + k.Name + ". " + k.Doc
			keys = append(keys, key)
		}
	}
	slices.SortFunc(keys, func(a, b ConfigKey) int { return strings.Compare(a.Name, b.Name) })
	return keys
}

// LookupDynamicKey returns the description of a broker configuration that can be changed at run
// time.
func LookupDynamicKey(name string) (*ConfigKey, bool) { return lookupKey(dynamicKeys, name) }
