package group

import (
	"slices"

	"github.com/leatlog/leat/internal/kafka/metadata"
)

// reconcile moves a member one step toward its target assignment (KIP-848). The member first revokes the partitions
// that it must give up. It then advances to the new epoch, and receives each new partition once no other member owns
// it.
//
// owned lists the partitions that the member claims in its heartbeat, or is nil if the heartbeat omits them.
//
//	Stable ----newer target----> Unrevoked --revoked--> Stable or Unreleased
//	   \---nothing to revoke---> Unreleased --others revoked--> Stable
func (e *edit) reconcile(m *consumerMember, owned *assignment) *consumerMember {
	mayOwn := func(a assignment) bool { return owned == nil || owned.overlaps(a) }
	epoch := m.epoch
	switch m.state {
	case memberStable:
		if m.epoch == e.assignmentEpoch {
			return m
		}
	case memberUnrevoked:
		if mayOwn(m.revoking) {
			return m
		}
		epoch++
	}

	target := e.targets[m.id]
	kept, revoking := m.assigned.split(target.has)
	_, missing := target.split(kept.has)
	unreleased, adding := missing.split(e.owners.has)
	next := *m
	next.progress = progress{epoch: e.assignmentEpoch, previousEpoch: m.epoch, state: memberStable, assigned: kept.union(adding)}
	switch {
	case len(revoking) > 0 && mayOwn(revoking):
		next.epoch = epoch
		next.state = memberUnrevoked
		next.assigned = kept
		next.revoking = revoking
	case len(unreleased) > 0:
		next.state = memberUnreleased
	}
	if next.epoch == m.epoch && next.state == m.state && next.assigned.equal(m.assigned) && next.revoking.equal(m.revoking) {
		return m
	}
	e.setAssignment(&next)
	return &next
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
