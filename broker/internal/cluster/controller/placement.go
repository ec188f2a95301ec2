package controller

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/leatlog/leat/internal/kafka/balance"
	"github.com/leatlog/leat/internal/kafka/metadata"
	"github.com/leatlog/leat/internal/kafka/wire"
)

// brokers describes the registered brokers for package balance.
func (c *Controller) brokers() []balance.Broker {
	var brokers []balance.Broker
	for _, b := range c.image.Brokers() {
		brokers = append(brokers, balance.Broker{ID: b.ID, Rack: b.Rack, Down: !c.image.Active(b.ID), Cordoned: c.image.Cordoned(b.ID)})
	}
	return brokers
}

// sites returns the brokers that can store replicas of new partitions.
func (c *Controller) sites() []balance.Broker {
	return slices.DeleteFunc(c.brokers(), func(b balance.Broker) bool { return b.Cordoned })
}

// place chooses the replicas of count new partitions, see [balance.Place].
func (c *Controller) place(start, count, replication int) ([][]int32, *kerr.Error) {
	all := c.sites()
	if !slices.ContainsFunc(all, func(b balance.Broker) bool { return !b.Down }) {
		return nil, wire.Errorf(kerr.InvalidReplicationFactor,
			"Unable to replicate the partition %d time(s): All brokers are currently fenced%s.", replication, c.ifCordoned(len(all), " or cordoned"))
	}
	if replication > len(all) {
		return nil, wire.Errorf(kerr.InvalidReplicationFactor,
			"Unable to replicate the partition %d time(s): The target replication factor of %d cannot be reached because only %d broker(s) are registered%s.",
			replication, replication, len(all), c.ifCordoned(len(all), " and not cordoned"))
	}
	return balance.Place(all, start, count, replication), nil
}

// ifCordoned returns text if any broker is cordoned, and "" otherwise. count is the number of uncordoned brokers.
func (c *Controller) ifCordoned(count int, text string) string {
	if count == len(c.image.Brokers()) {
		return ""
	}
	return text
}

// checkAssignment validates the replicas that a client chose for a partition. The has argument lists the partition's
// current replicas. width is the required replication factor, or 0 to accept any.
func (c *Controller) checkAssignment(partition int, replicas, has []int32, width int) *kerr.Error {
	if len(replicas) == 0 {
		return wire.Errorf(kerr.InvalidReplicaAssignment, "The manual partition assignment includes an empty replica list.")
	}
	alive := 0
	seen := map[int32]bool{}
	for _, id := range replicas {
		_, registered := c.image.Broker(id)
		isNew := !slices.Contains(has, id)
		switch {
		case isNew && !registered:
			return wire.Errorf(kerr.InvalidReplicaAssignment, "The manual partition assignment includes broker %d, but no such broker is registered.", id)
		case seen[id]:
			return wire.Errorf(kerr.InvalidReplicaAssignment, "The manual partition assignment includes the broker %d more than once.", id)
		case isNew && c.image.Cordoned(id):
			return wire.Errorf(kerr.InvalidReplicaAssignment, "The manual partition assignment includes broker %d, but all its log directories are cordoned.", id)
		case c.image.Active(id):
			alive++
		}
		seen[id] = true
	}
	if width > 0 && len(replicas) != width {
		return wire.Errorf(kerr.InvalidReplicaAssignment,
			"The manual partition assignment includes a partition with %d replica(s), but this is not consistent with previous partitions, which have %d replica(s).",
			len(replicas), width)
	}
	if alive == 0 {
		return wire.Errorf(kerr.InvalidReplicaAssignment,
			"All brokers specified in the manual partition assignment for partition %d are fenced or in controlled shutdown.", partition)
	}
	return nil
}

// newPartition returns the change that creates a partition. The active replicas form the ISR, and the first of them
// leads. If the ISR is smaller than min.insync.replicas, nothing can be committed yet. The inactive replicas then
// can't miss any committed records, so they start out eligible to lead.
func (c *Controller) newPartition(topic metadata.UUID, partition int, replicas []int32, rules partitionRules) *metadata.PartitionChange {
	p := metadata.Partition{ID: int32(partition), Replicas: replicas}
	// Start at the first epoch reserved by the latest quorum recovery, if any. This partition may also have existed in
	// the metadata that was lost. If an old disk returns with that log, its lower epochs will identify the records as old.
	p.LeaderEpoch = c.image.Generation().FirstEpoch
	p.UncleanEpoch = p.LeaderEpoch
	for _, id := range replicas {
		if c.image.Active(id) {
			p.ISR = append(p.ISR, id)
		}
	}
	p.Leader = p.ISR[0]
	if rules.elr && len(p.ISR) < rules.minInSync.Required(len(replicas)) {
		p.ELR = withoutAll(replicas, p.ISR)
	}
	return &metadata.PartitionChange{Topic: topic, Partition: p}
}
