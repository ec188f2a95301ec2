package controller

import (
	"slices"
	"strconv"

	"github.com/leatlog/leat/internal/kafka/metadata"
	"github.com/leatlog/leat/internal/mutant"
)

// Every change of a partition is computed here, so that these rules always hold: the leader is
// active and in sync, the in-sync replicas are replicas, and eligible leader replicas (KIP-966)
// have all records below the high watermark although they are not in sync. LastKnownELR has the
// replicas that would be eligible if they had not lost records, or might have (comparison.go).

// election is a rule for choosing the leader.
type election int

const (
	online    election = iota // keep the leader, else the first replica in sync, else an eligible one
	preferred                 // like online, but the first replica takes precedence over the leader
	unclean                   // like online, but any active replica can lead if no other can
)

// logs describes what is left of the logs of a broker.
type logs int

const (
	logsKept      logs = iota // all records that it had on disk
	logsUncertain             // the last records before a crash may be lost
	logsLost                  // nothing, the data directory is new
)

// partitionRules are the settings and the brokers that an edit depends on. They are the same for
// all partitions of a topic.
type partitionRules struct {
	active    func(broker int32) bool // reports whether a broker can lead
	elr       bool                    // eligible.leader.replicas.version is 1
	minInSync int
	unclean   bool // unclean.leader.election.enable
}

// rules returns the rules for a topic.
func (c *Controller) rules(t *metadata.Topic) partitionRules {
	defaults := c.topicDefaults()
	value := func(name string) string {
		if v, ok := t.Config[name]; ok {
			return v
		}
		if v, ok := defaults[name]; ok {
			return v
		}
		key, _ := metadata.LookupTopicKey(name)
		return key.Default
	}
	minInSync, err := strconv.Atoi(value("min.insync.replicas"))
	if err != nil {
		minInSync = 1 // never happens, since stored values are valid
	}
	return partitionRules{
		active:    c.image.Active,
		elr:       c.image.FeatureLevel(metadata.ELRFeature) >= 1,
		minInSync: minInSync,
		unclean:   value("unclean.leader.election.enable") == "true",
	}
}

// topicDefaults returns the defaults of topic configurations.
func (c *Controller) topicDefaults() map[string]string {
	if c.defaultsOf != c.image {
		c.defaults, c.defaultsOf = c.image.TopicConfigDefaults(-1, c.cfg.TopicDefaults), c.image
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
	// suspect is a broker that may have lost records, and logs what is left.
	suspect int32
	logs    logs
	// resigned is a broker that must not become the leader, -1 for none.
	resigned int32
	// mostComplete is the replica that leads if none is eligible, -1 for none.
	mostComplete int32
}

func editPartition(topic metadata.UUID, p *metadata.Partition, rules partitionRules) *partitionEdit {
	e := &partitionEdit{rules: rules, was: p, next: p.Change(topic), suspect: -1, resigned: -1, mostComplete: -1}
	if rules.unclean {
		e.elect = unclean
	}
	return e
}

// remove takes a broker out of the in-sync replicas. left describes what remains of its log.
func (e *partitionEdit) remove(broker int32, left logs) {
	e.next.ISR = without(e.was.ISR, broker)
	e.suspect, e.logs = broker, left
}

// finish returns the change to the next state, or nil if nothing changes.
func (e *partitionEdit) finish() *metadata.PartitionChange {
	e.completeReassignment()
	e.followISR()
	e.electLeader()
	e.orderELR()
	p, n := e.was, e.next
	if (n.Leader != p.Leader || removesReplica(p.Replicas, n.Replicas)) && !mutant.Is(mutant.LeaderEpochStays) {
		n.LeaderEpoch++
	}
	if p.Equal(&n.Partition) {
		return nil
	}
	n.PartitionEpoch++
	return n
}

// completeReassignment removes the replicas that leave, once all new ones are in sync and at least
// one replica remains.
func (e *partitionEdit) completeReassignment() {
	n := e.next
	if len(n.Adding) == 0 && len(n.Removing) == 0 {
		return
	}
	isr := withoutAll(n.ISR, n.Removing)
	if len(isr) == 0 || !containsAll(isr, n.Adding) {
		return
	}
	n.Replicas, n.ISR = withoutAll(n.Replicas, n.Removing), isr
	n.ELR, n.LastKnownELR = withoutAll(n.ELR, n.Removing), withoutAll(n.LastKnownELR, n.Removing)
	n.Adding, n.Removing = nil, nil
}

// followISR updates the eligible leader replicas after the in-sync replicas have changed. With at
// least min.insync.replicas in sync, the high watermark advances without the other replicas, so
// none of them is eligible. With fewer it does not advance, and replicas that leave the in-sync
// replicas stay eligible.
func (e *partitionEdit) followISR() {
	n := e.next
	if len(n.ISR) >= min(e.rules.minInSync, len(n.Replicas)) || !e.rules.elr && len(n.ISR) > 0 {
		n.ELR, n.LastKnownELR = nil, nil
		return
	}
	elr, lastKnown := withoutAll(n.ELR, n.ISR), withoutAll(n.LastKnownELR, n.ISR)
	for _, id := range e.was.ISR {
		if !slices.Contains(n.ISR, id) && !slices.Contains(elr, id) && slices.Contains(n.Replicas, id) {
			elr = append(elr, id)
		}
	}
	switch {
	case e.logs == logsLost:
		elr, lastKnown = without(elr, e.suspect), without(lastKnown, e.suspect)
	case e.logs == logsUncertain && slices.Contains(elr, e.suspect):
		elr, lastKnown = without(elr, e.suspect), append(lastKnown, e.suspect)
	}
	n.ELR, n.LastKnownELR = elr, lastKnown
	if !e.rules.elr {
		n.ISR, n.ELR = elr, nil // the last replicas in sync stay so, because only they can lead again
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
	switch {
	case e.mostComplete >= 0:
		e.lead(e.mostComplete)
		return
	case len(n.Replicas) == 1 && slices.Equal(n.LastKnownELR, n.Replicas) && e.rules.active(n.Replicas[0]):
		e.lead(n.Replicas[0]) // there is no other log to compare it with
		return
	case e.elect == unclean:
		for _, id := range n.Replicas {
			if e.rules.active(id) {
				e.lead(id)
				return
			}
		}
	}
	n.Leader = -1
}

// mayLead reports whether a clean election can choose the replica.
func (e *partitionEdit) mayLead(id int32) bool {
	eligible := slices.Contains(e.next.ISR, id) ||
		e.rules.elr && len(e.next.ISR) == 0 && slices.Contains(e.next.ELR, id)
	return (eligible || mutant.Is(mutant.OutOfSyncElected)) && e.rules.active(id) && id != e.resigned
}

// lead makes the replica the leader. If it was not in sync, no other replica is in sync afterwards.
func (e *partitionEdit) lead(id int32) {
	n := e.next
	n.Leader = id
	if slices.Contains(n.ISR, id) {
		return
	}
	wasEligible := slices.Contains(n.ELR, id)
	n.ISR, n.ELR = []int32{id}, without(n.ELR, id)
	if !wasEligible || len(n.ISR) >= min(e.rules.minInSync, len(n.Replicas)) {
		n.ELR, n.LastKnownELR = nil, nil // after an unclean election, the other replicas may have records that the leader does not have
	}
}

// orderELR sorts the eligible leader replicas by preference.
func (e *partitionEdit) orderELR() {
	if len(e.next.ELR) == 0 {
		e.next.ELR = nil
		return
	}
	ordered := make([]int32, 0, len(e.next.ELR))
	for _, id := range e.next.Replicas {
		if slices.Contains(e.next.ELR, id) {
			ordered = append(ordered, id)
		}
	}
	e.next.ELR = ordered
}

func removesReplica(was, next []int32) bool { return !containsAll(next, was) }

func containsAll(set, ids []int32) bool {
	for _, id := range ids {
		if !slices.Contains(set, id) {
			return false
		}
	}
	return true
}

func without(ids []int32, id int32) []int32 {
	return slices.DeleteFunc(slices.Clone(ids), func(x int32) bool { return x == id })
}

func withoutAll(ids, gone []int32) []int32 {
	return slices.DeleteFunc(slices.Clone(ids), func(x int32) bool { return slices.Contains(gone, x) })
}
