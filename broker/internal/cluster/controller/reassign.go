package controller

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/internal/kafka/balance"
	"github.com/leatlog/leat/internal/kafka/metadata"
	"github.com/leatlog/leat/internal/kafka/wire"
)

// AlterPartitionReassignments (KIP-455): new replicas are added, copy the log and join the in-sync
// replicas. AlterPartition then completes the reassignment and removes the old replicas.

func (c *Controller) alterReassignments(request *kmsg.AlterPartitionAssignmentsRequest, response *kmsg.AlterPartitionAssignmentsResponse) *kerr.Error {
	counts := map[string]int{}
	for _, t := range request.Topics {
		for _, p := range t.Partitions {
			counts[partitionName(t.Topic, p.Partition)]++
		}
	}
	rate, throttled := balance.Throttle(&request.UnknownTags)
	if throttled {
		balance.SetThrottle(&response.UnknownTags, rate)
	}
	left := newBudget()
	for _, t := range request.Topics {
		topic := kmsg.AlterPartitionAssignmentsResponseTopic{Topic: t.Topic}
		for n := range t.Partitions {
			p := &t.Partitions[n]
			var change *metadata.PartitionChange
			var err *kerr.Error
			if name := partitionName(t.Topic, p.Partition); counts[name] > 1 {
				err = wire.Errorf(kerr.InvalidRequest, "The partition %s is in the request more than once.", name)
			} else {
				change, err = c.reassign(t.Topic, p, request.AllowReplicationFactorChange, rate)
			}
			if err == nil && change != nil {
				err = left.take([]metadata.Change{change})
			}
			result := kmsg.AlterPartitionAssignmentsResponseTopicPartition{Partition: p.Partition}
			setError(&result.ErrorCode, &result.ErrorMessage, err)
			topic.Partitions = append(topic.Partitions, result)
		}
		response.Topics = append(response.Topics, topic)
	}
	response.AllowReplicationFactorChange = request.AllowReplicationFactorChange
	c.propose(left.taken)
	return nil
}

// reassign handles the reassignment of one partition. It returns nil if the partition already has the requested
// replicas.
func (c *Controller) reassign(name string, asked *kmsg.AlterPartitionAssignmentsRequestTopicPartition, anyWidth bool, rate int64) (*metadata.PartitionChange, *kerr.Error) {
	t, ok := c.image.Topic(name)
	if !ok {
		return nil, wire.Errorf(kerr.UnknownTopicOrPartition, "Unable to find a topic named %.249s.", name)
	}
	p := t.Partition(asked.Partition)
	if p == nil {
		return nil, wire.Errorf(kerr.UnknownTopicOrPartition, "Unable to find partition %s.", partitionName(name, asked.Partition))
	}
	edit := editPartition(t.ID, p, c.rules(t))
	if asked.Replicas == nil {
		if p.Moving() {
			c.postponeSpreading()
		}
		return cancel(p, edit)
	}
	if err := c.checkTarget(p, asked.Replicas, anyWidth); err != nil {
		return nil, err
	}
	// Replicas that an unfinished reassignment is adding don't count as original. If the new target includes them, they
	// stay in Adding.
	original := withoutAll(p.Replicas, p.Adding)
	removing := withoutAll(p.Replicas, asked.Replicas)
	// If the new target omits a half-copied replica, drop that replica immediately. If it were listed in Removing
	// instead, it would be mistaken for an original replica.
	unfinished := withoutAll(p.Adding, slices.Concat(p.ISR, p.ELR, p.LastKnownELR))
	removing = withoutAll(removing, unfinished)
	slices.Sort(removing)
	adding := withoutAll(asked.Replicas, original)
	slices.Sort(adding)
	edit.next.Replicas = append(slices.Clone(asked.Replicas), removing...)
	edit.next.Adding = adding
	edit.next.Removing = removing
	edit.next.MoveRate = rate
	return edit.finish(), nil
}

// cancel restores the replicas from before the reassignment. If too few of them are in sync, new replicas that have
// caught up replace the lagging ones. Refusing to cancel would leave no way to end a move whose brokers are lost.
func cancel(p *metadata.Partition, edit *partitionEdit) (*metadata.PartitionChange, *kerr.Error) {
	if !p.Moving() {
		return nil, kerr.NoReassignmentInProgress
	}
	replicas := withoutAll(p.Replicas, p.Adding)
	mayLoseRecords := p.Leader < 0 && needsNewReplicas(p)
	if len(replicas) == 0 || mayLoseRecords {
		return nil, wire.Errorf(kerr.InvalidReplicaAssignment,
			"The reassignment cannot be cancelled: none of the original replicas is in sync.")
	}
	for _, caughtUp := range within(p.Adding, p.ISR) {
		if len(within(replicas, p.ISR)) >= edit.rules.safeInSync(len(replicas)) {
			break
		}
		replaced := edit.leastUseful(withoutAll(replicas, p.ISR))
		replicas[slices.Index(replicas, replaced)] = caughtUp
	}
	n := edit.next
	n.Replicas = replicas
	n.ISR = within(p.ISR, replicas)
	n.Adding = nil
	n.Removing = nil
	return edit.finish(), nil
}

// leastUseful picks which of the given out-of-sync replicas to drop. It prefers a replica that is missing committed
// records, and then one whose broker is down.
func (e *partitionEdit) leastUseful(ids []int32) int32 {
	if outdated := withoutAll(ids, slices.Concat(e.was.ELR, e.was.LastKnownELR)); len(outdated) > 0 {
		ids = outdated
	}
	for _, id := range ids {
		if !e.rules.active(id) {
			return id
		}
	}
	return ids[0]
}

// needsNewReplicas reports whether the replicas that a reassignment adds may be the only ones with all committed records.
func needsNewReplicas(p *metadata.Partition) bool {
	switch {
	case len(p.ISR) > 0:
		return containsAll(p.Adding, p.ISR)
	case len(p.ELR) > 0:
		return containsAll(p.Adding, p.ELR)
	}
	// All candidates have crashed, and any of them may turn out to have the most complete log.
	return len(within(p.Adding, p.LastKnownELR)) > 0
}

// startMoves starts up to limit moves from plan, and returns the rest. It skips moves that have become invalid since
// the plan was made.
func (c *Controller) startMoves(plan []balance.Move, limit int) (started []metadata.TopicPartition, rest []balance.Move) {
	var changes []metadata.Change
	for ; len(plan) > 0 && len(changes) < limit; plan = plan[1:] {
		m := plan[0]
		t, _ := c.image.Topic(m.Topic)
		if p := t.Partition(m.Partition); p == nil || !slices.Equal(p.Replicas, m.From) {
			continue
		}
		asked := kmsg.AlterPartitionAssignmentsRequestTopicPartition{Partition: m.Partition, Replicas: m.To}
		if change, err := c.reassign(m.Topic, &asked, false, c.cfg.Moves.Rate); err == nil && change != nil {
			changes = append(changes, change)
			started = append(started, metadata.TopicPartition{Topic: m.Topic, Partition: m.Partition})
		}
	}
	c.propose(changes)
	return started, plan
}

func (c *Controller) checkTarget(p *metadata.Partition, target []int32, anyWidth bool) *kerr.Error {
	if err := c.checkAssignment(int(p.ID), target, p.Replicas, 0); err != nil {
		return err
	}
	if width := p.TargetFactor(); !anyWidth && len(target) != width {
		return wire.Errorf(kerr.InvalidReplicationFactor, "The replication factor is changed from %d to %d", width, len(target))
	}
	return nil
}
