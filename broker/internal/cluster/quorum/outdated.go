package quorum

import (
	"errors"
	"fmt"
	"io/fs"
	"path"
	"slices"
	"strings"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/leatlog/leat/broker/internal/log/vfs"
)

// ErrOutdated means that a replica's directory has gone back in time, for example because it was restored from an old
// copy. The replica may have forgotten votes and acknowledgements, so it must never participate again.
var ErrOutdated = errors.New("the data directory is outdated")

// OutdatedFile names the file that stores the ErrOutdated message after it has stopped a member. The error is
// persisted because the nodes that detected the problem may be down at the next start.
const OutdatedFile = "outdated"

// OutdatedMark returns the [ErrOutdated] that is stored in dir, nil if there is none, or the error from reading it.
func OutdatedMark(disk vfs.FS, dir string) error {
	text, err := vfs.ReadFile(disk, path.Join(dir, OutdatedFile))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	_, reason, _ := strings.Cut(string(text), ErrOutdated.Error()+": ")
	return fmt.Errorf("%w: %s", ErrOutdated, strings.TrimSpace(reason))
}

// checkHeartbeat returns ErrOutdated if a heartbeat's commit index is past the end of the log. A leader never sends a
// commit index beyond what the follower has acknowledged, so the log must have lost entries. Raft itself would panic
// on such a heartbeat.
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
