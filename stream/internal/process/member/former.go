package member

import (
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/leatlog/leat/stream/internal/engine/assign"
)

// memberFile is the file in the state directory that records the process's group membership for its next start. It
// isn't synced, because losing it only makes the next start slower.
const memberFile = "member.json"

// joining implements client.GroupConfig.Joining. It removes the state directory's previous member from the group, and
// saves the new member ID.
func (m *Member) joining(ctx context.Context, member string) {
	if m.cfg.StateDir == "" {
		return
	}
	path := filepath.Join(m.cfg.StateDir, memberFile)
	m.replacing.Do(func() {
		if err := m.removeFormer(ctx, path); err != nil && !errors.Is(err, fs.ErrNotExist) {
			m.log.Warn().Err(err).Str("file", path).Msg("could not read the previous member ID; its tasks may wait for the session timeout")
		}
	})
	self := assign.Peer{Member: member, Process: m.Process(), Workers: m.cfg.Workers, Liveness: m.endpoint()}
	content, err := json.Marshal(self)
	if err == nil {
		err = os.WriteFile(path, content, 0o644)
	}
	if err != nil {
		m.log.Warn().Err(err).Str("file", path).Msg("saving the member id failed; a restart after a crash waits for the session timeout")
	}
}

// removeFormer removes the state directory's previous user from the group, unless it still answers.
//
// This process holds the directory's lock, so the previous user can only be alive if the directory is a copy. A live
// process that is removed by mistake will simply rejoin. Either way, the group leader will detect the copy (see
// stopSharing).
func (m *Member) removeFormer(ctx context.Context, path string) error {
	content, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	var former assign.Peer
	if err := json.Unmarshal(content, &former); err != nil {
		return err
	}
	soon, cancel := context.WithTimeout(ctx, m.cfg.FormerTimeout)
	defer cancel()
	if former.Liveness.Address != "" && livenessEndpoint(former.Liveness).Answers(soon) {
		return nil
	}
	if m.removeMember(ctx, former, "restarted") {
		m.log.Info().Str("member", former.Member).Msg("removed this process's previous member from the group")
		m.abortTransactions(ctx, former, m.cfg.Workers) // IDs below Workers were fenced when our own workers started
	}
	return nil
}
