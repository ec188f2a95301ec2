package controller

import (
	"cmp"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/leatlog/leat/internal/kafka/metadata"
	"github.com/leatlog/leat/internal/kafka/wire"
)

// site is a broker that can get replicas.
type site struct {
	id     int32
	rack   string
	active bool
	load   int // replicas that this request places there
}

// sites returns the brokers that are not cordoned. Racks take turns, so that neighbours are in
// different racks if possible.
func (c *Controller) sites() []site {
	racks := map[string][]site{}
	var names []string
	count := 0
	for _, b := range c.image.Brokers() {
		if c.image.Cordoned(b.ID) {
			continue
		}
		count++
		if _, ok := racks[b.Rack]; !ok {
			names = append(names, b.Rack)
		}
		racks[b.Rack] = append(racks[b.Rack], site{id: b.ID, rack: b.Rack, active: c.image.Active(b.ID)})
	}
	slices.Sort(names)
	var all []site
	for round := 0; len(all) < count; round++ {
		for _, name := range names {
			if round < len(racks[name]) {
				all = append(all, racks[name][round])
			}
		}
	}
	return all
}

// place chooses the replicas of count new partitions. The leaders are the active brokers in turn,
// beginning with the one at start. The followers are, in this order of importance, active, in the
// racks with the fewest replicas of the partition, and with the fewest replicas of this request.
// Among equal brokers the next one after the leader is taken. That search begins one further in
// each round, so that the partitions of one leader have different followers. As in Kafka, fenced
// brokers get replicas if there are not enough others, and never lead.
func (c *Controller) place(start, count, replication int) ([][]int32, *kerr.Error) {
	all := c.sites()
	var leaders []int // indexes in all
	for n := range all {
		if all[n].active {
			leaders = append(leaders, n)
		}
	}
	if len(leaders) == 0 {
		return nil, wire.Errorf(kerr.InvalidReplicationFactor,
			"Unable to replicate the partition %d time(s): All brokers are currently fenced%s.", replication, c.ifCordoned(len(all), " or cordoned"))
	}
	if replication > len(all) {
		return nil, wire.Errorf(kerr.InvalidReplicationFactor,
			"Unable to replicate the partition %d time(s): The target replication factor of %d cannot be reached because only %d broker(s) are registered%s.",
			replication, replication, len(all), c.ifCordoned(len(all), " and not cordoned"))
	}
	partitions := make([][]int32, count)
	for p := range partitions {
		first := leaders[(start+p)%len(leaders)]
		all[first].load++
		replicas := append(make([]int32, 0, replication), all[first].id)
		taken := map[string]int{all[first].rack: 1}
		shift := 0
		if len(all) > 1 {
			shift = p / len(leaders) % (len(all) - 1)
		}
		for len(replicas) < replication {
			next := nextFollower(all, first, shift, replicas, taken)
			all[next].load++
			taken[all[next].rack]++
			replicas = append(replicas, all[next].id)
		}
		partitions[p] = replicas
	}
	return partitions, nil
}

// ifCordoned returns text if count does not include all brokers.
func (c *Controller) ifCordoned(count int, text string) string {
	if count == len(c.image.Brokers()) {
		return ""
	}
	return text
}

// nextFollower returns the index of the best broker that is not in replicas.
func nextFollower(all []site, first, shift int, replicas []int32, taken map[string]int) int {
	best := -1
	for step := range len(all) - 1 {
		n := (first + 1 + (shift+step)%(len(all)-1)) % len(all)
		if slices.Contains(replicas, all[n].id) {
			continue
		}
		if best < 0 || compareSites(&all[n], &all[best], taken) < 0 {
			best = n
		}
	}
	return best
}

// compareSites is negative if a is a better place than b. taken counts the replicas of the
// partition by rack.
func compareSites(a, b *site, taken map[string]int) int {
	if a.active != b.active {
		if a.active {
			return -1
		}
		return 1
	}
	return cmp.Or(taken[a.rack]-taken[b.rack], a.load-b.load)
}

// checkAssignment checks the replicas that a client chose for a partition. has are its current
// replicas. width is the replication factor of the other partitions of the topic, 0 for the first
// one.
func (c *Controller) checkAssignment(partition int, replicas, has []int32, width int) *kerr.Error {
	if len(replicas) == 0 {
		return wire.Errorf(kerr.InvalidReplicaAssignment, "The manual partition assignment includes an empty replica list.")
	}
	alive := 0
	seen := map[int32]bool{}
	for _, id := range replicas {
		_, ok := c.image.Broker(id)
		switch {
		case !ok:
			return wire.Errorf(kerr.InvalidReplicaAssignment, "The manual partition assignment includes broker %d, but no such broker is registered.", id)
		case seen[id]:
			return wire.Errorf(kerr.InvalidReplicaAssignment, "The manual partition assignment includes the broker %d more than once.", id)
		case c.image.Cordoned(id) && !slices.Contains(has, id):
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

// newPartition returns the change that creates a partition. Its active replicas are in sync, and
// the first of them leads. If they are fewer than min.insync.replicas, nothing can be committed
// without the others. So these are eligible, as if they had just left the in-sync replicas.
func (c *Controller) newPartition(topic metadata.UUID, partition int, replicas []int32, rules partitionRules) *metadata.PartitionChange {
	p := metadata.Partition{ID: int32(partition), Replicas: replicas}
	// The same partition may have existed in metadata that was lost with a previous generation. If an old disk returns
	// with its log, the epochs must tell the old records from the new ones.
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
