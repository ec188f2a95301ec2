package controller

import (
	"slices"
	"strconv"

	"github.com/leatlog/leat/internal/kafka/metadata"
)

// Every partition change is computed in this file, which maintains these invariants:
//
//   - The leader is active and in the ISR.
//   - The ISR is a subset of the replicas.
//   - Eligible leader replicas (ELR, KIP-966) are not in the ISR, but hold every record below the high watermark.
//   - LastKnownELR lists the replicas that would be eligible if they hadn't crashed (see comparison.go).
//
// # Why the leader confirms its ISR
//
// Suppose that three brokers lose power together, and the controller then removes them from the ISR one by one. With
// min.insync.replicas=1, the controller would have to assume that the last broker committed records on its own in the
// meantime. If that broker never returned, the partition would be stuck, even though the other two have every record.
//
// To avoid this, a replica that the controller removes stays in ELR or LastKnownELR, and the leader commits nothing
// until both lists are empty. The leader clears them by confirming a large enough ISR with AlterPartition, which a
// dead leader can't do. Kafka has no such step. It costs one extra metadata commit per failover.

// election is a rule for choosing the leader.
type election int

const (
	online    election = iota // keep the current leader; failing that, elect from the ISR, and then from the ELR
	preferred                 // like online, but the first replica takes precedence over the leader
	unclean                   // like online, but any active replica can lead if no other can
)

// logs describes how much of a broker's data has survived.
type logs int

const (
	logsKept       logs = iota // everything that was on disk
	logsUnverified             // no loss is known, but the broker crashed
	logsDoubtful               // the broker found damage, or acknowledged records without syncing them
	logsLost                   // nothing: the data directory is new
)

// partitionRules are the settings and the brokers that an edit depends on. They are the same for
// all partitions of a topic.
type partitionRules struct {
	active    func(broker int32) bool // reports whether a broker can lead
	elr       bool                    // eligible.leader.replicas.version is 1
	minInSync metadata.MinInSync
	unclean   bool // unclean.leader.election.enable
}

// rules returns the rules for a topic.
func (c *Controller) rules(t *metadata.Topic) partitionRules {
	defaults := c.topicDefaults()
	value := func(name string) string {
		if v, ok := t.Config[name]; ok {
			return v
		}
		return defaults[name]
	}
	var minInSync metadata.MinInSync
	if n, err := strconv.Atoi(value(metadata.MinInSyncKey)); err == nil { // stored values are valid, so an error means unset
		minInSync = metadata.MinInSync(n)
	}
	return partitionRules{
		active:    c.image.Active,
		elr:       c.image.FeatureLevel(metadata.ELRFeature) >= 1,
		minInSync: minInSync,
		unclean:   value(uncleanEnable) == "true",
	}
}

// topicDefaults returns the defaults of topic configurations.
func (c *Controller) topicDefaults() map[string]string {
	if c.defaultsOf != c.image {
		c.defaults = c.image.TopicConfigDefaults(-1, c.cfg.TopicDefaults)
		c.defaultsOf = c.image
	}
	return c.defaults
}

// partitionEdit computes the next state of a partition. The caller changes next and then calls
// finish.
type partitionEdit struct {
	rules partitionRules
	was   *metadata.Partition
	next  *metadata.PartitionChange
	elect election
	// suspect is a broker that may have lost records. The logs field says how much of its data has survived.
	suspect int32
	logs    logs
	// resigned is a broker that must not become the leader, -1 for none.
	resigned int32
	// mostComplete is the replica that won the log comparison, or -1. It becomes leader if no replica is in sync or
	// eligible.
	mostComplete int32
	// mayLose marks the election as unclean: the new leader may be missing records that an absent replica holds.
	mayLose bool
	// confirmed is true if the leader itself requested next.ISR.
	confirmed bool
}

func editPartition(topic metadata.UUID, p *metadata.Partition, rules partitionRules) *partitionEdit {
	return &partitionEdit{rules: rules, was: p, next: p.Change(topic), suspect: -1, resigned: -1, mostComplete: -1}
}

// remove takes a broker out of the ISR. The left argument says how much of the broker's log has survived.
func (e *partitionEdit) remove(broker int32, left logs) {
	e.next.ISR = without(e.was.ISR, broker)
	e.suspect = broker
	e.logs = left
}

// finish returns the change to the next state, or nil if nothing changes.
func (e *partitionEdit) finish() *metadata.PartitionChange {
	e.completeReassignment()
	e.followISR()
	e.electLeader()
	p := e.was
	n := e.next
	if len(n.Adding) == 0 {
		n.MoveRate = 0
	}
	n.ELR = within(n.Replicas, n.ELR)
	n.LastKnownELR = within(n.Replicas, n.LastKnownELR)
	n.Doubtful = within(n.LastKnownELR, n.Doubtful)
	if n.Leader != p.Leader || removesReplica(p.Replicas, n.Replicas) {
		n.LeaderEpoch++
	}
	if e.mayLose && n.Leader >= 0 {
		n.UncleanEpoch = n.LeaderEpoch
	}
	if p.Equal(&n.Partition) {
		return nil
	}
	n.PartitionEpoch++
	return n
}

// completeReassignment drops the outgoing replicas, once all new replicas are in sync and the remaining ISR is large
// enough.
func (e *partitionEdit) completeReassignment() {
	n := e.next
	if !n.Moving() {
		return
	}
	isr := withoutAll(n.ISR, n.Removing)
	if len(isr) < e.inSyncToComplete() || !containsAll(isr, n.Adding) {
		return
	}
	n.Replicas = withoutAll(n.Replicas, n.Removing)
	n.ISR = isr
	n.Adding = nil
	n.Removing = nil
}

// inSyncToComplete returns how many of a move's target replicas must be in sync before the others are removed.
//
// Suppose that a partition moves from [1,2,3] to [4,2,3], and only 1 and 4 are in sync. Removing 1 would stop all writes
// and leave a single copy, so the move waits for 2 or 3. It keeps waiting if 1 restarts, because 1 still has the second
// copy. But removing an outdated replica loses nothing, so lost brokers can be replaced one at a time.
func (e *partitionEdit) inSyncToComplete() int {
	n := e.next
	removesAny := func(ids []int32) bool { return len(within(n.Removing, ids)) > 0 }
	switch {
	case removesAny(n.ISR):
		return e.rules.safeInSync(n.TargetFactor())
	case removesAny(slices.Concat(e.was.ISR, n.ELR, n.LastKnownELR)):
		return min(redundantCopies, n.TargetFactor())
	}
	return 1
}

// redundantCopies is the number of copies needed to survive the loss of a disk.
const redundantCopies = 2

// safeInSync returns how many in-sync replicas a partition needs in order to accept writes and, if its replication
// factor allows it, to survive the loss of a disk.
func (r partitionRules) safeInSync(factor int) int {
	return max(r.minInSync.Required(factor), min(redundantCopies, factor))
}

// followISR updates the eligible leader replicas after an ISR change. A replica that leaves the ISR stays eligible
// until the leader confirms an ISR of at least min.insync.replicas, because the high watermark can't advance before
// then.
func (e *partitionEdit) followISR() {
	n := e.next
	commitsWithoutOthers := e.confirmed && len(n.ISR) >= e.rules.minInSync.Required(n.OriginalFactor())
	onlyInSyncMayLead := !e.rules.elr && len(n.ISR) > 0
	if commitsWithoutOthers || onlyInSyncMayLead {
		n.ELR = nil
		n.LastKnownELR = nil
		return
	}
	elr := withoutAll(slices.Concat(n.ELR, e.was.ISR), n.ISR)
	lastKnown := withoutAll(n.LastKnownELR, n.ISR)
	switch {
	case e.logs == logsLost:
		elr, lastKnown = without(elr, e.suspect), without(lastKnown, e.suspect)
	case e.logs != logsKept && slices.Contains(elr, e.suspect):
		elr, lastKnown = without(elr, e.suspect), append(lastKnown, e.suspect)
	}
	if e.logs == logsDoubtful {
		n.Doubtful = append(slices.Clone(n.Doubtful), e.suspect)
	}
	n.ELR = elr
	n.LastKnownELR = lastKnown
	if !e.rules.elr {
		// Without the ELR feature, only ISR members can be elected, so the last members must stay in the ISR.
		n.ISR = elr
		n.ELR = nil
	}
}

func (e *partitionEdit) electLeader() {
	n := e.next
	if e.elect == preferred && e.mayLead(n.Replicas[0]) {
		e.lead(n.Replicas[0])
		return
	}
	if n.Leader >= 0 && e.mayLead(n.Leader) {
		return
	}
	for _, id := range n.Replicas {
		if e.mayLead(id) {
			e.lead(id)
			return
		}
	}
	// If there are last known eligible replicas, their logs are compared before any unclean election.
	mayElectUnclean := e.rules.unclean && e.resigned < 0 && len(n.LastKnownELR) == 0
	switch {
	case e.mostComplete >= 0:
		e.lead(e.mostComplete)
		return
	case len(n.Replicas) == 1 && slices.Equal(n.LastKnownELR, n.Replicas) && e.rules.active(n.Replicas[0]):
		e.lead(n.Replicas[0]) // there is no other log to compare it with
		return
	case e.elect == unclean || mayElectUnclean:
		for _, id := range n.Replicas {
			if e.rules.active(id) {
				e.lead(id)
				e.mayLose = true
				return
			}
		}
	}
	n.Leader = -1
}

// mayLead reports whether a clean election can choose the replica.
func (e *partitionEdit) mayLead(id int32) bool {
	eligible := slices.Contains(e.next.ISR, id) ||
		(e.rules.elr && len(e.next.ISR) == 0 && slices.Contains(e.next.ELR, id))
	return eligible && e.rules.active(id) && id != e.resigned
}

// lead makes the replica the leader. If it wasn't in the ISR, it becomes the ISR's only member.
func (e *partitionEdit) lead(id int32) {
	n := e.next
	n.Leader = id
	if slices.Contains(n.ISR, id) {
		return
	}
	n.ISR = []int32{id}
	n.ELR = without(n.ELR, id)
	n.LastKnownELR = without(n.LastKnownELR, id)
	if !e.rules.elr {
		n.LastKnownELR = nil
	}
}

// within returns the intersection of two lists, in the order of the first. It returns nil if they are disjoint.
func within(all, some []int32) []int32 {
	var ids []int32
	for _, id := range all {
		if slices.Contains(some, id) {
			ids = append(ids, id)
		}
	}
	return ids
}

func removesReplica(was, next []int32) bool { return !containsAll(next, was) }

func containsAll(set, ids []int32) bool {
	return len(withoutAll(ids, set)) == 0
}

func without(ids []int32, id int32) []int32 {
	return slices.DeleteFunc(slices.Clone(ids), func(x int32) bool { return x == id })
}

func withoutAll(ids, gone []int32) []int32 {
	return slices.DeleteFunc(slices.Clone(ids), func(x int32) bool { return slices.Contains(gone, x) })
}
