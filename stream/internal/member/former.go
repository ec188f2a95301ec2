package member

import (
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/leatlog/leat/internal/engine/assign"
)

// memberFile is the file in the state directory that describes the group membership of the process to its next start.
// It is not synced: without it, the next start only waits longer.
const memberFile = "member.json"

// joining implements client.GroupConfig.Joining. It replaces the member in the state directory with this one.
func (m *Member) joining(ctx context.Context, member string) {
	if m.cfg.StateDir == "" {
		return
	}
	path := filepath.Join(m.cfg.StateDir, memberFile)
	m.replacing.Do(func() {
		if err := m.removeFormer(ctx, path); err != nil && !errors.Is(err, fs.ErrNotExist) {
			m.log.Warn().Err(err).Str("file", path).Msg("reading the former member failed; its tasks may wait for the session timeout")
		}
	})
	if member == "" {
		return
	}
	m.mu.Lock()
	self := assign.Peer{Member: member, Process: m.process, Workers: m.cfg.Workers, Liveness: m.endpoint()}
	m.mu.Unlock()
	content, err := json.Marshal(self)
	if err == nil {
		err = os.WriteFile(path, content, 0o644)
	}
	if err != nil {
		m.log.Warn().Err(err).Str("file", path).Msg("saving the member id failed; a restart after a crash waits for the session timeout")
	}
}

// removeFormer removes the last user of the state directory from the group. That process has ended, because this one
// has locked the directory, unless the directory is a copy. If the original runs and does not answer, it joins again.
// In both cases the leader of the group finds the copy (see stopSharing).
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
		m.log.Info().Str("member", former.Member).Msg("removed the former member of this process from the group")
		m.abortTransactions(ctx, former, m.cfg.Workers) // the workers of this process have aborted the others
	}
	return nil
}
