package replica

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/leatlog/leat/internal/kafka/metadata"
)

// GiveUp is called by a leader that cannot append, because its log is damaged or its disk is full.
// It proposes an ISR without itself, so that another replica leads. If there is no other, it stays
// the leader. With a full disk, it also stays if fewer than min.insync.replicas others remain: its
// log is complete, another replica may have lost its own, and producers with acks=all would gain
// nothing.
func (p *Partition) GiveUp(fx *Effects) {
	if slices.Contains(p.elr, p.self) && p.damaged && p.leader >= 0 && p.leader != p.self && p.proposal == nil && !p.hold {
		p.withdraw(fx)
		return
	}
	holdsLeadership := p.leader == p.self && (p.role == Leader || p.fault == kerr.KafkaStorageError)
	if !holdsLeadership || len(p.replicas) < 2 || p.proposal != nil || p.hold {
		return
	}
	if p.role != Leader && p.resigned == p.brokers+1 {
		return // it became the leader again, because the others are no better
	}
	isr := members(slices.DeleteFunc(slices.Clone(p.isr), func(id int32) bool { return id == p.self }))
	if p.role == Leader && len(isr) < p.minISR.Required(p.factor) {
		return
	}
	p.proposeISR(isr, fx)
}

// withdraw tells the controller that this replica, which is eligible to lead (KIP-966), has a
// damaged log. The log must not be emptied before that, because the controller might elect this
// replica. A replica with a failed or full disk does not withdraw: it may have the last complete
// log.
func (p *Partition) withdraw(fx *Effects) { p.proposeISR(members(p.isr), fx) }

// stepAside applies metadata while the replica is offline because of its log. If it leads or is
// eligible to lead, it gives that up.
func (p *Partition) stepAside(meta *metadata.Partition, fx *Effects) {
	if meta.PartitionEpoch > p.partitionEpoch || meta.LeaderEpoch != p.leaderEpoch {
		p.proposal = nil
		p.hold = false
	}
	if p.leader == p.self && meta.Leader != p.self {
		p.resigned = p.brokers + 1
	}
	p.leader = meta.Leader
	p.leaderEpoch = meta.LeaderEpoch
	p.partitionEpoch = meta.PartitionEpoch
	p.replicas = append(p.replicas[:0], meta.Replicas...)
	p.factor = meta.OriginalFactor()
	p.isr = append(p.isr[:0], meta.ISR...)
	p.elr = append(append(p.elr[:0], meta.ELR...), meta.LastKnownELR...)
	if slices.Contains(p.replicas, p.self) {
		p.GiveUp(fx)
	}
}
