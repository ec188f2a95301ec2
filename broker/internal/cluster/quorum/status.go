package quorum

import (
	"slices"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/tracker"
)

// Status is one member's view of the quorum.
type Status struct {
	// Leader is the leader's node ID, or -1. Epoch is the current epoch.
	Leader, Epoch int32
	// End is the offset after the last committed entry.
	End int64
	// Voters and Learners are sorted by node ID. A vacant seat appears as a voter that is never heard from.
	Voters, Learners []ReplicaStatus
}

// ReplicaStatus describes a member of the quorum.
type ReplicaStatus struct {
	Replica
	// End is the offset after the last entry on the member's disk, or -1 if it is unknown. Only the
	// leader knows it.
	End int64
	// Active reports whether the leader has heard from the member recently.
	Active bool
	// Heard and CaughtUp are the ticks since the leader last heard from the member, and since the
	// member last had all entries. They are -1 if they are unknown. Only the leader knows them.
	Heard, CaughtUp int
}

// Status describes the quorum. Only the leader knows the progress of the others.
func (m *Member) Status() Status {
	s := Status{Leader: m.leader, Epoch: m.epoch, End: int64(m.applied.Load())}
	ends := map[uint64]int64{}
	if m.isLeader {
		m.raft.WithProgress(func(id uint64, _ raft.ProgressType, p tracker.Progress) { ends[id] = int64(p.Match) })
	}
	describe := func(replicas []Replica) (list []ReplicaStatus) {
		for _, r := range replicas {
			end, ok := ends[r.raftID()]
			if !ok || end == 0 {
				end = -1
			}
			heard, caughtUp := m.since(r)
			list = append(list, ReplicaStatus{r, end, m.isLeader && (r == m.self() || m.active(r)), heard, caughtUp})
		}
		slices.SortFunc(list, func(a, b ReplicaStatus) int { return int(a.Node) - int(b.Node) })
		return list
	}
	_, learners := m.Members()
	s.Voters = describe(m.seats())
	s.Learners = describe(learners)
	return s
}

// since returns how many ticks ago r was last heard from, and last caught up. Each is -1 if unknown.
func (m *Member) since(r Replica) (heard, caughtUp int) {
	switch {
	case !m.isLeader:
		return -1, -1
	case r == m.self():
		return 0, 0
	}
	heard, caughtUp = -1, -1
	if last, ok := m.heard[r.raftID()]; ok {
		heard = m.ticks - last
	}
	if last, ok := m.caughtUp[r.raftID()]; ok {
		caughtUp = m.ticks - last
	}
	return heard, caughtUp
}

// noteCaughtUp runs on each tick. It records which members have every entry that existed at the previous tick.
func (m *Member) noteCaughtUp() {
	if !m.isLeader {
		m.caughtUp = nil
		return
	}
	if m.caughtUp == nil {
		m.caughtUp = map[uint64]int{}
	}
	m.raft.WithProgress(func(id uint64, _ raft.ProgressType, p tracker.Progress) {
		if p.Match > 0 && p.Match >= m.lastAtTick {
			m.caughtUp[id] = m.ticks
		}
	})
	if last, err := m.disk.LastIndex(); err == nil {
		m.lastAtTick = last
	}
}
