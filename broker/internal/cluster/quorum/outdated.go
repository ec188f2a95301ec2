package quorum

import (
	"errors"
	"fmt"
	"slices"

	"go.etcd.io/raft/v3/raftpb"
)

// ErrOutdated says that this replica once had a later state than its directory has. The
// replica may have forgotten votes and acknowledgements, so it must never take part again.
var ErrOutdated = errors.New("the data directory is outdated")

// checkHeartbeat returns ErrOutdated if the log lacks entries that this replica has acknowledged. The
// commit index of a heartbeat never exceeds those, and raft would panic.
func (m *Member) checkHeartbeat(r *raftpb.Message) error {
	if r.GetType() != raftpb.MsgHeartbeat || r.GetTerm() < m.disk.term {
		return nil
	}
	if last, err := m.disk.LastIndex(); err == nil && r.GetCommit() > last {
		return fmt.Errorf("%w: it is an old copy with %d entries of the metadata log, but this node has acknowledged %d", ErrOutdated, last, r.GetCommit())
	}
	return nil
}

// Has reports whether a replica is a voter or a learner.
func (s *Status) Has(r Replica) bool {
	return slices.ContainsFunc(slices.Concat(s.Voters, s.Learners), func(x ReplicaStatus) bool { return x.Replica == r })
}
