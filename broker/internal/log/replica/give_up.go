package replica

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/leatlog/leat/internal/kafka/metadata"
)

// GiveUp is called when a leader can't append because its log is damaged or its disk is full. It proposes an ISR
// without this replica, so that another replica takes over. A partition's only replica remains the leader.
//
// A leader with a full disk also stays on if fewer than min.insync.replicas would remain. Producers with acks=all
// would gain nothing from a new leader, and this log is known to be complete.
func (p *Partition) GiveUp(fx *Effects) {
	if slices.Contains(p.elr, p.self) && p.damaged && p.leader >= 0 && p.leader != p.self && p.proposal == nil && !p.backingOff {
		p.withdraw(fx)
		return
	}
	holdsLeadership := p.leader == p.self && (p.role == Leader || p.fault == kerr.KafkaStorageError)
	if !holdsLeadership || len(p.replicas) < 2 || p.proposal != nil || p.backingOff {
		return
	}
	if p.role != Leader && p.resigned == p.brokers+1 {
		return // it resigned before and was reelected, because no other replica is better
	}
	isr := members(slices.DeleteFunc(slices.Clone(p.isr), func(id int32) bool { return id == p.self }))
	if p.role == Leader && len(isr) < p.minISR.Required(p.factor) {
		return
	}
	p.proposeISR(isr, fx)
}

// withdraw asks the controller to drop this damaged replica from the eligible leader replicas (KIP-966). Until then
// the replica might be elected, so its log must not be emptied. A replica whose disk has merely failed or filled up
// doesn't withdraw, because it may have the last complete log.
func (p *Partition) withdraw(fx *Effects) { p.proposeISR(members(p.isr), fx) }

// stepAside applies metadata to a replica that is offline because of a log failure. If the metadata makes it the
// leader or eligible to lead, it asks to give up that role.
func (p *Partition) stepAside(meta *metadata.Partition, fx *Effects) {
	if meta.PartitionEpoch > p.partitionEpoch || meta.LeaderEpoch != p.leaderEpoch {
		p.proposal = nil
		p.backingOff = false
	}
	if p.leader == p.self && meta.Leader != p.self {
		p.resigned = p.brokers + 1
	}
	p.adopt(meta)
	if slices.Contains(p.replicas, p.self) {
		p.GiveUp(fx)
	}
}
