package controller

import (
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/internal/kafka/metadata"
	"github.com/leatlog/leat/internal/kafka/wire"
)

// This file handles ElectLeaders (KIP-460). A preferred election moves leadership back to a partition's first
// replica. An unclean election lets an out-of-sync replica lead when no other replica can, and may lose records.

// Types of elections.
const (
	preferredElection int8 = 0
	uncleanElection   int8 = 1
)

func (c *Controller) electLeaders(request *kmsg.ElectLeadersRequest, response *kmsg.ElectLeadersResponse) *kerr.Error {
	if request.ElectionType != preferredElection && request.ElectionType != uncleanElection {
		return kerr.InvalidRequest
	}
	asked := request.Topics
	all := request.Topics == nil
	if all {
		for t, p := range c.image.Partitions() {
			if p.ID == 0 {
				asked = append(asked, kmsg.ElectLeadersRequestTopic{Topic: t.Name})
			}
			last := &asked[len(asked)-1]
			last.Partitions = append(last.Partitions, p.ID)
		}
	}
	var changes []metadata.Change
	seen := map[string]bool{}
	for _, t := range asked {
		topic := kmsg.ElectLeadersResponseTopic{Topic: t.Topic}
		for _, id := range t.Partitions {
			name := partitionName(t.Topic, id)
			if seen[name] {
				continue
			}
			seen[name] = true
			change, err := c.electPartition(t.Topic, id, request.ElectionType)
			if all && err == kerr.ElectionNotNeeded {
				continue
			}
			if err == nil {
				changes = append(changes, change)
			}
			result := kmsg.ElectLeadersResponseTopicPartition{Partition: id}
			setError(&result.ErrorCode, &result.ErrorMessage, err)
			topic.Partitions = append(topic.Partitions, result)
		}
		response.Topics = append(response.Topics, topic)
	}
	c.propose(changes)
	return nil
}

func (c *Controller) electPartition(name string, id int32, kind int8) (metadata.Change, *kerr.Error) {
	t, ok := c.image.Topic(name)
	if !ok {
		return nil, wire.Errorf(kerr.UnknownTopicOrPartition, "No such topic as %.249s", name)
	}
	p := t.Partition(id)
	if p == nil {
		return nil, wire.Errorf(kerr.UnknownTopicOrPartition, "No such partition as %s-%d", name, id)
	}
	edit := editPartition(t.ID, p, c.rules(t))
	failure := kerr.PreferredLeaderNotAvailable
	if kind == preferredElection {
		if p.Leader == p.Replicas[0] {
			return nil, kerr.ElectionNotNeeded
		}
		edit.elect = preferred
	} else {
		if p.Leader >= 0 {
			return nil, kerr.ElectionNotNeeded
		}
		edit.elect = unclean
		failure = kerr.EligibleLeadersNotAvailable
		edit.mostComplete = mostComplete(p, c.reportedLogs(t.ID, p))
		edit.mayLose = len(p.Replicas) > 1
	}
	change := edit.finish()
	elected := change != nil && change.Leader >= 0
	if !elected || (kind == preferredElection && change.Leader != p.Replicas[0]) {
		return nil, failure
	}
	return change, nil
}

// balance moves leadership back to each broker that leads too few of the partitions for which it is the preferred
// replica (leader.imbalance.per.broker.percentage).
func (c *Controller) balance() []metadata.Change {
	type share struct{ all, away int }
	shares := map[int32]share{} // by preferred replica
	for _, p := range c.image.Partitions() {
		s := shares[p.Replicas[0]]
		s.all++
		if p.Leader != p.Replicas[0] {
			s.away++
		}
		shares[p.Replicas[0]] = s
	}
	var changes []metadata.Change
	for t, p := range c.image.Partitions() {
		first := p.Replicas[0]
		s := shares[first]
		if p.Leader == first || s.away*100 <= s.all*int(c.cfg.Imbalance.Percent) || !c.image.Active(first) {
			continue
		}
		edit := editPartition(t.ID, p, c.rules(t))
		edit.elect = preferred
		if change := edit.finish(); change != nil && change.Leader == first {
			changes = append(changes, change)
		}
		if len(changes) == maxBalanced {
			break
		}
	}
	return changes
}

// maxBalanced bounds how many leaders one check changes.
const maxBalanced = 1000

func partitionName(topic string, partition int32) string {
	return fmt.Sprintf("%s-%d", topic, partition)
}
