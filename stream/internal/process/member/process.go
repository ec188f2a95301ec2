package member

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/process/runner"
)

// processFile is the file in the state directory that has the process id.
const processFile = "process.id"

// Process returns the id of this process.
func (m *Member) Process() string {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.process
}

// processID returns this process's ID within the app. It uses InstanceID if set, then the ID in the state directory,
// and otherwise a random ID. The ID is part of the workers' transactional IDs, so a process that restarts with the
// same ID can abort its open transactions immediately.
func (m *Member) processID() (string, error) {
	switch {
	case m.cfg.InstanceID != "":
		return m.cfg.InstanceID, nil
	case m.cfg.StateDir == "":
		return rand.Text(), nil
	}
	path := filepath.Join(m.cfg.StateDir, processFile)
	content, err := os.ReadFile(path)
	if err == nil {
		id := strings.TrimSpace(string(content))
		if id != "" && len(id) <= 64 && plan.ValidName(id) {
			return id, nil
		}
		m.log.Warn().Str("file", path).Msg("the process id is invalid; creating a new one")
	} else if !errors.Is(err, fs.ErrNotExist) {
		return "", fmt.Errorf("process id: %w", err)
	}
	return m.newProcessID()
}

// newProcessID creates an id and writes it to the state directory.
func (m *Member) newProcessID() (string, error) {
	id := rand.Text()
	if m.cfg.StateDir == "" {
		return id, nil
	}
	// If a crash leaves the file incomplete, the next start creates another id.
	if err := os.WriteFile(filepath.Join(m.cfg.StateDir, processFile), []byte(id+"\n"), 0o644); err != nil {
		return "", fmt.Errorf("process id: %w", err)
	}
	return id, nil
}

// stopSharing changes the process id if the group's leader has found that another process has the same one. Both were started
// with copies of one state directory and would abort each other's transactions. The stores stay valid, because each of them
// matches its own checkpoint.
func (m *Member) stopSharing(copied string) (changed bool, err error) {
	if copied != m.Process() {
		return false, nil
	}
	err = fmt.Errorf("another process of the app runs with a copy of the state directory %q; this process continues with a new id: "+
		"give a new process an empty directory", m.cfg.StateDir)
	m.log.Warn().Err(err).Str("process", copied).Msg("two processes had the same id")
	m.cfg.Monitor.Report(err)
	id, err := m.newProcessID()
	if err != nil {
		return false, err
	}
	m.mu.Lock()
	m.process = id
	m.mu.Unlock()
	m.eachRunner(func(_ int, r *runner.Runner) func() { return r.Reopen() })
	return true, nil
}

// TransactionalID returns the transactional id of a worker, "" without transactions.
func (m *Member) TransactionalID(worker int) string {
	if !m.cfg.ExactlyOnce {
		return ""
	}
	return m.transactionalIDOf(m.Process(), worker)
}

func (m *Member) transactionalIDOf(process string, worker int) string {
	return plan.TransactionalID(m.cfg.App, fmt.Sprintf("%s-%d", process, worker))
}

// CheckAppID returns an error unless id is a valid Config.AppID.
func CheckAppID(id string) error {
	switch {
	case id == "":
		return errors.New("stream: Config.AppID is empty: name the app")
	case !plan.ValidName(id):
		return fmt.Errorf("stream: Config.AppID is %q: use letters, digits, '.', '_' and '-'", id)
	case len(id) > 80:
		return fmt.Errorf("stream: Config.AppID has %d bytes: use at most 80", len(id))
	}
	return nil
}
