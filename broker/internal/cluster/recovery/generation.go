package recovery

import (
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/leatlog/leat/internal/kafka/metadata"
)

const (
	// minEpochJump is the minimum gap between the highest known leader epoch and a new generation's first epoch.
	minEpochJump = 10_000
	// maxFirstEpoch leaves room for the elections of the new generation.
	maxFirstEpoch = math.MaxInt32 - 100_000_000
	// countsPerEpoch is how far a recovery advances the 64-bit counters for each leader epoch that it skips. One epoch
	// stands for one second (see nextGeneration), so this allows for 100,000 producer IDs, broker registrations or
	// metadata entries per second.
	countsPerEpoch = 100_000
)

// epochOrigin is the time from which nextGeneration counts seconds. It predates every Leat cluster.
var epochOrigin = time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)

// nextGeneration returns a generation whose leader epochs have never been used.
//
// We can't know how many elections the lost metadata contained. A fixed jump wouldn't be enough either: if the same
// backup is recovered twice, both generations would use the same epochs for different records. So the first epoch is
// the number of seconds since epochOrigin. No partition keeps up one election per second, so the clock stays ahead of
// every generation. minEpochJump covers a clock that is behind.
func nextGeneration(highestEpoch int32, now time.Time) (metadata.Generation, error) {
	first := max(int64(now.Sub(epochOrigin)/time.Second), int64(highestEpoch)+minEpochJump)
	if first > maxFirstEpoch {
		return metadata.Generation{}, fmt.Errorf("new leader epochs depend on the date, and there are none left for %s: correct the clock of this machine", now.Format(time.DateOnly))
	}
	return metadata.Generation{FirstEpoch: int32(first), Time: now.UnixMilli()}, nil
}

// countsSince returns how far the 64-bit counters must advance, in order to pass any value that the previous generation
// could have reached in its lifetime.
func countsSince(previous, next metadata.Generation) int64 {
	return int64(next.FirstEpoch-previous.FirstEpoch) * countsPerEpoch
}

// startGeneration sets the seed's metadata: the salvaged image with higher counters, fenced brokers and no leaders.
func (p *Plan) startGeneration(now time.Time) error {
	highestEpoch := p.best.LastEpoch
	for _, partition := range p.image.Partitions() {
		highestEpoch = max(highestEpoch, partition.LeaderEpoch)
	}
	generation, err := nextGeneration(highestEpoch, now)
	if err != nil {
		return err
	}
	jump := countsSince(p.image.Generation(), generation)
	generation.FirstProducerID = p.image.NextProducerID() + jump
	generation.Restore = p.image.Generation().Restore

	changes := []metadata.Change{
		&metadata.ClusterChange{ID: p.image.ClusterID(), Generation: generation, NextBrokerEpoch: p.image.NextBrokerEpoch() + jump},
		&metadata.ProducerIDsChange{Broker: -1, BrokerEpoch: -1, Next: generation.FirstProducerID},
	}
	for _, b := range p.image.Brokers() {
		changes = append(changes, &metadata.BrokerFenceChange{ID: b.ID, Epoch: b.Epoch, Fenced: true})
	}
	for topic, partition := range p.image.Partitions() {
		changes = append(changes, p.asAfterCrash(topic.ID, partition, generation.FirstEpoch))
	}

	p.seed.End = p.best.End + jump
	p.seed.Epoch = generation.FirstEpoch
	recovered, _, err := p.image.Apply(p.seed.End-1, p.seed.Epoch, changes)
	if err != nil {
		return err
	}
	p.seed.Snapshot = recovered.Encode()
	return nil
}

// asAfterCrash returns the change that makes the controller compare a partition's logs before it elects a leader.
func (p *Plan) asAfterCrash(topic metadata.UUID, partition *metadata.Partition, epoch int32) metadata.Change {
	next := partition.Change(topic)
	next.Leader = -1
	next.LeaderEpoch = epoch
	next.UncleanEpoch = epoch
	next.PartitionEpoch++
	next.ISR = nil
	next.ELR = nil

	// The controller waits for every replica in LastKnownELR before it elects a leader, so list only survivors.
	copies := p.survivingCopies(partition)
	if len(copies.inSync) > 0 {
		next.LastKnownELR = copies.inSync
		next.Doubtful = slices.DeleteFunc(slices.Clone(partition.Doubtful), func(id int32) bool { return !p.keptItsLogs(id) })
	} else {
		next.LastKnownELR = copies.behind
		next.Doubtful = copies.behind
	}
	return next
}

// copies are the surviving replicas of a partition.
type copies struct {
	inSync []int32 // had all committed records, according to the salvaged metadata
	behind []int32
}

func (p *Plan) survivingCopies(partition *metadata.Partition) copies {
	var c copies
	inSync := slices.Concat(partition.ISR, partition.ELR, partition.LastKnownELR)
	for _, id := range partition.Replicas {
		switch {
		case !p.keptItsLogs(id):
		case slices.Contains(inSync, id):
			c.inSync = append(c.inSync, id)
		default:
			c.behind = append(c.behind, id)
		}
	}
	return c
}
