package group

import (
	"slices"

	"github.com/leatlog/leat/internal/kafka/metadata"
)

// reconcile moves a member one step toward its target assignment (KIP-848). The member first revokes the partitions
// that it must give up. It then advances to the new epoch, and receives each new partition once no other member owns
// it.
//
// owned lists the partitions that the member claims in its heartbeat, or is nil if the heartbeat omits them. owner
// reports whether a partition currently has an owner.
//
//	Stable ----newer target----> Unrevoked --revoked--> Stable or Unreleased
//	   \---nothing to revoke---> Unreleased --others revoked--> Stable
func reconcile(m *consumerMember, targetEpoch int32, target assignment, owner func(partitionID) bool, owned *assignment) *consumerMember {
	switch m.state {
	case memberStable:
		if m.epoch == targetEpoch {
			return m
		}
		return nextAssignment(m, m.epoch, targetEpoch, target, owner, owned)
	case memberUnrevoked:
		if owned == nil || owned.overlaps(m.revoking) {
			return m
		}
		return nextAssignment(m, m.epoch+1, targetEpoch, target, owner, owned)
	}
	return nextAssignment(m, m.epoch, targetEpoch, target, owner, owned)
}

func nextAssignment(m *consumerMember, epoch, targetEpoch int32, target assignment, owner func(partitionID) bool, owned *assignment) *consumerMember {
	kept, revoking := m.assigned.split(target)
	_, missing := target.split(kept)
	adding := assignment{}
	unreleased := false
	for _, topic := range missing.topics() {
		for _, p := range missing[topic] {
			if owner(partitionID{topic, p}) {
				unreleased = true
			} else {
				adding[topic] = append(adding[topic], p)
			}
		}
	}
	next := *m
	next.previousEpoch = m.epoch
	switch {
	case len(revoking) > 0 && (owned == nil || owned.overlaps(revoking)):
		next.epoch = epoch
		next.state = memberUnrevoked
		next.assigned = kept
		next.revoking = revoking
	case unreleased:
		next.epoch = targetEpoch
		next.state = memberUnreleased
		next.assigned = kept.union(adding)
		next.revoking = nil
	default:
		next.epoch = targetEpoch
		next.state = memberStable
		next.assigned = kept.union(adding)
		next.revoking = nil
	}
	if next.epoch == m.epoch && next.state == m.state && next.assigned.equal(m.assigned) && next.revoking.equal(m.revoking) {
		return m
	}
	return &next
}

// overlaps reports whether the two have a partition in common.
func (a assignment) overlaps(b assignment) bool {
	for topic, partitions := range a {
		if slices.ContainsFunc(partitions, func(p int32) bool { return b.has(topic, p) }) {
			return true
		}
	}
	return false
}

// assignmentOf returns the assignment that a client sent, sorted and without duplicates.
func assignmentOf(topics map[metadata.UUID][]int32) assignment {
	a := assignment{}
	for topic, partitions := range topics {
		if len(partitions) == 0 {
			continue
		}
		sorted := slices.Clone(partitions)
		slices.Sort(sorted)
		a[topic] = slices.Compact(sorted)
	}
	return a
}
