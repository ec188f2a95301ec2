package group

import (
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/broker/internal/coordinator"
	"github.com/leatlog/leat/internal/kafka/metadata"
)

// Committed is a committed offset of a group.
type Committed struct {
	GroupID string
	metadata.TopicPartition
	Offset int64
}

// EachCommitted calls visit with the committed offsets of all groups that this node coordinates, in
// no particular order. A shard is locked during the call: visit must be quick and must not call the
// service. Shards that are being loaded are skipped.
func (s *Service) EachCommitted(visit func(Committed)) {
	s.eachGroup(func(_ *Shard, g *group) {
		for partition, o := range g.offsets {
			visit(Committed{g.id, partition, o.Offset})
		}
	})
}

// EachUncommitted calls visit for each partition that is assigned to a group member but has no committed offset. Only
// the member knows its position in such a partition. A shard is locked during the call, so visit must be quick and
// must not call the service.
func (s *Service) EachUncommitted(visit func(groupID string, p metadata.TopicPartition)) {
	s.eachGroup(func(shard *Shard, g *group) {
		shard.eachAssigned(g, func(p metadata.TopicPartition) {
			if _, committed := g.offsets[p]; !committed {
				visit(g.id, p)
			}
		})
	})
}

func (s *Service) eachGroup(visit func(*Shard, *group)) {
	_ = s.shards.Each(func(p int32, shard *Shard, _ time.Time) coordinator.Result {
		for _, g := range shard.groups {
			if s.isHome(p, g.id) {
				visit(shard, g)
			}
		}
		return coordinator.Result{}
	})
}

// eachAssigned calls visit for each partition assigned to a member of g. A classic group's assignments can only be
// decoded if its protocol type is "consumer".
func (s *Shard) eachAssigned(g *group, visit func(metadata.TopicPartition)) {
	if g.consumer != nil {
		image := s.cfg.Image()
		for _, m := range g.consumer.members {
			for _, t := range m.assigned.described(image).TopicPartitions {
				for _, p := range t.Partitions {
					visit(metadata.TopicPartition{Topic: t.Topic, Partition: p})
				}
			}
		}
		return
	}
	for _, m := range g.members {
		assigned := kmsg.NewConsumerMemberAssignment()
		if g.protocolType != "consumer" || assigned.ReadFrom(m.assignment) != nil {
			continue
		}
		for _, t := range assigned.Topics {
			for _, p := range t.Partitions {
				visit(metadata.TopicPartition{Topic: t.Topic, Partition: p})
			}
		}
	}
}
