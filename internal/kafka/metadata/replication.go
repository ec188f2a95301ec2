package metadata

import (
	"maps"
	"strconv"
)

const (
	// SafeReplicationFactor is the number of replicas that a partition needs in order to keep every
	// acknowledged record on two disks, and still accept writes while one broker is down.
	SafeReplicationFactor = 3
	safeMinInSync         = 2

	// DefaultReplicationKey and MinInSyncKey name the settings for the default replication factor and the minimum number
	// of in-sync replicas.
	DefaultReplicationKey = "default.replication.factor"
	MinInSyncKey          = "min.insync.replicas"
)

// DefaultReplicationFactor returns the number of replicas for a topic whose creator doesn't choose one.
// configured is the operator's setting, or 0 if it is unset.
//
// The default is three, or the number of brokers if the cluster is smaller. A broker that is down stays
// registered and still counts, so an outage doesn't lower the default.
func (i *Image) DefaultReplicationFactor(configured int16) int16 {
	if configured > 0 {
		return configured
	}
	return int16(max(1, min(SafeReplicationFactor, len(i.brokers))))
}

// OriginalFactor returns the replication factor from before the current move, if there is one. Until the move is
// complete, this factor decides how many replicas must be in sync.
func (p *Partition) OriginalFactor() int { return len(p.Replicas) - len(p.Adding) }

// TargetFactor returns the replication factor after the current move, if there is one.
func (p *Partition) TargetFactor() int { return len(p.Replicas) - len(p.Removing) }

// ReplicationFactor returns the lowest original factor among the topic's partitions.
func (t *Topic) ReplicationFactor() int {
	lowest := 0
	for n := range t.Partitions {
		if factor := t.Partitions[n].OriginalFactor(); n == 0 || factor < lowest {
			lowest = factor
		}
	}
	return lowest
}

// MinInSync is a value of min.insync.replicas. The zero value means that the setting is unset.
type MinInSync int32

// Required returns how many replicas must be in sync before a partition commits records.
//
// By default, that is two of three or more replicas. A partition with two replicas requires only one, because
// it would otherwise refuse writes during every restart. No partition requires more replicas than it has (KIP-966).
func (m MinInSync) Required(replicationFactor int) int {
	switch {
	case m > 0:
		return min(int(m), replicationFactor)
	case replicationFactor >= SafeReplicationFactor:
		return safeMinInSync
	}
	return 1
}

// DefaultMinInSync returns the default of min.insync.replicas for a replication factor, as DescribeConfigs shows it.
func DefaultMinInSync(replicationFactor int) string {
	var unset MinInSync
	return strconv.Itoa(unset.Required(replicationFactor))
}

// ApplicableDefaults returns the topic defaults from a node's startup configuration, minus any that must not be used
// yet.
//
// This only affects min.insync.replicas. With eligible leader replicas (KIP-966), all nodes must agree on that
// setting, but their startup values may differ. So the active controller copies its value to the metadata log, and
// until it has, every node ignores its own value.
func (i *Image) ApplicableDefaults(static map[string]string) map[string]string {
	_, set := static[MinInSyncKey]
	_, stored := i.BrokerConfig(-1)[MinInSyncKey]
	if !set || stored || i.FeatureLevel(ELRFeature) == 0 {
		return static
	}
	applicable := maps.Clone(static)
	delete(applicable, MinInSyncKey)
	return applicable
}
