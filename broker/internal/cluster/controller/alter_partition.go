package controller

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/internal/kafka/metadata"
)

// This file handles AlterPartition (KIP-497, KIP-841, KIP-903), the request that changes a partition's ISR. Besides
// ordinary ISR changes, Leat uses it in three ways:
//
//   - A leader whose log is damaged, or whose disk is full or failing, resigns by omitting itself from the ISR.
//     Another replica takes over if possible. The previous leader stays eligible until the new one commits without it.
//   - A follower whose log is damaged omits itself, and is no longer eligible to lead.
//   - A leader confirms an ISR that the controller has chosen (see partition_edit.go).

func (c *Controller) alterPartition(request *kmsg.AlterPartitionRequest, response *kmsg.AlterPartitionResponse) *kerr.Error {
	b, err := c.registered(request.BrokerID, request.BrokerEpoch)
	if err != nil {
		return err
	}
	var changes []metadata.Change
	seen := map[partitionID]bool{}
	for _, t := range request.Topics {
		result := kmsg.AlterPartitionResponseTopic{TopidID: t.TopicID}
		topic, known := c.image.TopicByID(t.TopicID)
		var rules partitionRules
		if known {
			rules = c.rules(topic)
		}
		for n := range t.Partitions {
			p := &t.Partitions[n]
			answer := kmsg.NewAlterPartitionResponseTopicPartition()
			answer.Partition = p.Partition
			id := partitionID{t.TopicID, p.Partition}
			switch {
			case !known:
				answer.ErrorCode = kerr.UnknownTopicID.Code
			case seen[id]:
				answer.ErrorCode = kerr.InvalidRequest.Code
			default:
				change, err := c.alterISR(b.ID, topic, rules, p, &answer)
				if err != nil {
					answer.ErrorCode = err.Code
				}
				if change != nil {
					changes = append(changes, change)
				}
			}
			seen[id] = true
			result.Partitions = append(result.Partitions, answer)
		}
		response.Topics = append(response.Topics, result)
	}
	c.propose(changes)
	return nil
}

type partitionID struct {
	topic     metadata.UUID
	partition int32
}

// alterISR handles the ISR change for one partition and fills in answer. It returns both a change and an error if the
// change is accepted but the sender is not the leader afterward.
func (c *Controller) alterISR(leader int32, topic *metadata.Topic, rules partitionRules,
	asked *kmsg.AlterPartitionRequestTopicPartition, answer *kmsg.AlterPartitionResponseTopicPartition) (metadata.Change, *kerr.Error) {
	p := topic.Partition(asked.Partition)
	if p == nil {
		return nil, kerr.UnknownTopicOrPartition
	}
	isr := make([]int32, len(asked.NewEpochISR))
	for n, member := range asked.NewEpochISR {
		isr[n] = member.BrokerID
	}
	switch {
	case asked.LeaderEpoch > p.LeaderEpoch || asked.PartitionEpoch > p.PartitionEpoch:
		// The broker knows a newer epoch than this controller does, so this controller must be out of date.
		return nil, kerr.NotController
	case asked.LeaderEpoch < p.LeaderEpoch:
		return nil, kerr.FencedLeaderEpoch
	case leader != p.Leader && !withdraws(leader, p, isr):
		return nil, kerr.InvalidRequest
	case asked.PartitionEpoch < p.PartitionEpoch:
		return nil, kerr.InvalidUpdateVersion
	case len(within(p.Replicas, isr)) != len(isr): // a member is repeated, or is not a replica
		return nil, kerr.InvalidRequest
	}
	for _, member := range asked.NewEpochISR {
		b, known := c.image.Broker(member.BrokerID)
		staleEpoch := known && member.BrokerEpoch >= 0 && member.BrokerEpoch != b.Epoch
		if !known || !c.image.Active(b.ID) || staleEpoch {
			return nil, kerr.IneligibleReplica
		}
	}
	edit := editPartition(topic.ID, p, rules)
	edit.next.ISR = isr
	givesUp := !slices.Contains(isr, leader)
	edit.confirmed = !givesUp
	if givesUp {
		edit.resigned = leader
		if leader != p.Leader {
			edit.suspect = leader
			edit.logs = logsLost
		}
	}
	change := edit.finish()
	if givesUp && (change == nil || change.Leader < 0) {
		return nil, kerr.IneligibleReplica
	}
	if change == nil {
		change = p.Change(topic.ID)
		fillAlterPartition(answer, change)
		return nil, nil
	}
	if change.Leader != leader {
		return change, kerr.NewLeaderElected
	}
	fillAlterPartition(answer, change)
	return change, nil
}

// withdraws reports whether a follower is asking to leave the ISR because it has lost its log. It does so by
// proposing the current ISR minus itself.
func withdraws(replica int32, p *metadata.Partition, isr []int32) bool {
	return p.Leader >= 0 && (slices.Contains(p.ISR, replica) || remembers(p, replica)) && slices.Equal(isr, without(p.ISR, replica))
}

func fillAlterPartition(answer *kmsg.AlterPartitionResponseTopicPartition, p *metadata.PartitionChange) {
	answer.LeaderID = p.Leader
	answer.LeaderEpoch = p.LeaderEpoch
	answer.PartitionEpoch = p.PartitionEpoch
	answer.ISR = slices.Clone(p.ISR)
}
