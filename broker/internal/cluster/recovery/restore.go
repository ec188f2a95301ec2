package recovery

import (
	"fmt"
	"slices"
	"time"

	"github.com/leatlog/leat/broker/internal/backup"
	"github.com/leatlog/leat/broker/internal/cluster/quorum"
	"github.com/leatlog/leat/internal/kafka/balance"
	"github.com/leatlog/leat/internal/kafka/metadata"
)

// A restore forms a new cluster, with a new ID, that starts from a backup instead of from nothing:
//
//  1. The node that proposes the cluster chooses the point and lists the brokers. That is the [Origin]. It is part of
//     the proposal, so all voters agree on it.
//  2. Each voter derives the same first checkpoint from the origin. The checkpoint has the backup's topics, users, ACLs
//     and settings, with the partitions placed on the new brokers.
//  3. Each broker downloads its replicas before it registers (node.Node.RestoreReplicas). They are eligible to lead
//     from the start, so a partition comes online as soon as one of its brokers has registered.
//
// As after a quorum recovery, a new generation begins. Its epochs and producer IDs are higher than any that clients may
// remember, and open transactions are aborted.

// Origin describes a restore. All voters of the new cluster get the same Origin.
type Origin struct {
	Generation metadata.Generation `json:"generation"`
	Brokers    []OriginBroker      `json:"brokers"` // sorted by node
}

// OriginBroker is a broker that receives replicas.
type OriginBroker struct {
	Node      int32            `json:"node"`
	Directory quorum.Directory `json:"directory"`
	Rack      string           `json:"rack,omitempty"`
}

// neverRegistered is the epoch of a broker that has yet to download its replicas. It is also the previous epoch that a
// broker sends in its first registration, so the controller will trust the broker's logs.
const neverRegistered = -1

// NewOrigin plans the restore of a point from a catalog. requested is the time that the operator asked for, if any. The
// caller adds the brokers with [Origin.WithBrokers].
func NewOrigin(catalog *backup.Catalog, point *backup.Point, requested, now time.Time) (Origin, error) {
	// Stay above the epochs of later points too. A vault is restored from the newest point, and the old cluster's clients
	// have seen its last epochs.
	highestEpoch, err := catalog.HighestEpoch()
	if err != nil {
		return Origin{}, err
	}
	generation, err := nextGeneration(highestEpoch, now)
	if err != nil {
		return Origin{}, err
	}
	generation.FirstProducerID = point.Image.NextProducerID() + countsSince(point.Image.Generation(), generation)
	generation.Restore = metadata.Restore{Cluster: point.Image.ClusterID(), Manifest: point.Manifest, Time: point.Time.UnixMilli()}
	if !requested.IsZero() {
		generation.Restore.Requested = requested.UnixMilli()
	}
	return Origin{Generation: generation}, nil
}

// WithBrokers returns the origin with the brokers among nodes. It returns [quorum.ErrTooFewNodes] if there are fewer
// than expected.
func (o Origin) WithBrokers(nodes []quorum.Candidate, expected int) (Origin, error) {
	o.Brokers = nil
	for _, n := range nodes {
		if n.Broker {
			o.Brokers = append(o.Brokers, OriginBroker{Node: n.Node, Directory: n.Directory, Rack: n.Rack})
		}
	}
	if len(o.Brokers) < max(expected, 1) {
		return o, quorum.ErrTooFewNodes
	}
	slices.SortFunc(o.Brokers, func(a, b OriginBroker) int { return int(a.Node - b.Node) })
	for i := 1; i < len(o.Brokers); i++ {
		if o.Brokers[i].Node == o.Brokers[i-1].Node {
			return o, fmt.Errorf("two brokers have the ID %d: change the --node-id of one", o.Brokers[i].Node)
		}
	}
	return o, nil
}

// Seed returns the first checkpoint of the restored cluster. backedUp is the metadata of the origin's point.
func (o Origin) Seed(backedUp *metadata.Image, formed *quorum.Outcome) (*quorum.Seed, error) {
	changes := []metadata.Change{
		&metadata.ClusterChange{ID: formed.Cluster, Generation: o.Generation},
		&metadata.ProducerIDsChange{Broker: -1, BrokerEpoch: -1, Next: o.Generation.FirstProducerID},
	}
	var brokers []balance.Broker
	for _, b := range o.Brokers {
		unregistered := metadata.Broker{ID: b.Node, Epoch: neverRegistered, Rack: b.Rack, Directory: b.Directory.ID(), Fenced: true}
		changes = append(changes, unregistered.Change())
		brokers = append(brokers, balance.Broker{ID: b.Node, Rack: b.Rack})
	}
	placed := 0
	for _, change := range backedUp.Changes() {
		switch c := change.(type) {
		case *metadata.ClusterChange, *metadata.ControllerChange, *metadata.BrokerChange, *metadata.ProducerIDsChange:
			continue
		case *metadata.ConfigChange:
			if c.Resource == metadata.BrokerResource && c.Name != "" { // that broker is gone, even if another has its ID
				continue
			}
		case *metadata.PartitionChange:
			replicas := balance.Place(brokers, placed, 1, min(c.TargetFactor(), len(brokers)))[0]
			c.Partition = metadata.Partition{ID: c.ID, Replicas: replicas, ELR: replicas, Leader: -1, LeaderEpoch: o.Generation.FirstEpoch}
			placed++
		}
		changes = append(changes, change)
	}
	changes = append(changes, &metadata.FeatureChange{Name: metadata.ELRFeature, Level: 1})

	seed := &quorum.Seed{End: 1, Epoch: o.Generation.FirstEpoch, Voters: formed.Voters}
	restored, _, err := metadata.Empty().Apply(seed.End-1, seed.Epoch, changes)
	if err != nil {
		return nil, err
	}
	seed.Snapshot = restored.Encode()
	return seed, nil
}

// AwaitsRestore reports whether the metadata counts on a broker to download its replicas before it registers.
func AwaitsRestore(image *metadata.Image, broker quorum.Replica) bool {
	b, known := image.Broker(broker.Node)
	return known && b.Epoch == neverRegistered && b.Directory == broker.Directory.ID()
}
