package stream

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
)

// processFile is the file in the state directory that has the process id.
const processFile = "process.id"

// identify sets the process id.
func (a *App) identify(context.Context) error {
	id, err := a.processID()
	a.mu.Lock()
	defer a.mu.Unlock()
	a.process = id
	return err
}

func (a *App) currentProcess() string {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.process
}

// processID returns the id of this process within the app. The transactional ids of the workers begin with it, so that a process
// which restarts with the same id can abort its own open transactions at once. The id is the InstanceID, or the one in the state
// directory, or random.
func (a *App) processID() (string, error) {
	switch {
	case a.cfg.InstanceID != "":
		return a.cfg.InstanceID, nil
	case a.cfg.StateDir == "":
		return rand.Text(), nil
	}
	path := filepath.Join(a.cfg.StateDir, processFile)
	content, err := os.ReadFile(path)
	if err == nil {
		id := strings.TrimSpace(string(content))
		if id != "" && len(id) <= 64 && strings.IndexFunc(id, notInTopicName) < 0 {
			return id, nil
		}
		a.log.Warn().Str("file", path).Msg("the process id is invalid; creating a new one")
	} else if !errors.Is(err, fs.ErrNotExist) {
		return "", fmt.Errorf("process id: %w", err)
	}
	return a.newProcessID()
}

// newProcessID creates an id and writes it to the state directory.
func (a *App) newProcessID() (string, error) {
	id := rand.Text()
	if a.cfg.StateDir == "" {
		return id, nil
	}
	// If a crash leaves the file incomplete, the next start creates another id.
	if err := os.WriteFile(filepath.Join(a.cfg.StateDir, processFile), []byte(id+"\n"), 0o644); err != nil {
		return "", fmt.Errorf("process id: %w", err)
	}
	return id, nil
}

// stopSharing changes the process id if the group's leader has found that another process has the same one. Both were started
// with copies of one state directory and would abort each other's transactions. The stores stay valid, because each of them
// matches its own checkpoint.
func (a *App) stopSharing(copied string) (changed bool, err error) {
	a.mu.Lock()
	shares := copied != "" && copied == a.process
	a.mu.Unlock()
	if !shares {
		return false, nil
	}
	err = fmt.Errorf("another process of the app runs with a copy of the state directory %q; this process continues with a new id: "+
		"give a new process an empty directory", a.cfg.StateDir)
	a.log.Warn().Err(err).Str("process", copied).Msg("two processes had the same id")
	a.status.report(err)
	id, err := a.newProcessID()
	if err != nil {
		return false, err
	}
	a.mu.Lock()
	a.process = id
	a.mu.Unlock()
	for _, w := range a.workers {
		w.await(w.call(func() { w.restart() }))
	}
	return true, nil
}

// transactionalID returns the transactional id of a worker, "" without transactions.
func (a *App) transactionalID(worker int) string {
	if a.cfg.Guarantee != ExactlyOnce {
		return ""
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.transactionalIDOf(a.process, worker)
}

func (a *App) transactionalIDOf(process string, worker int) string {
	return fmt.Sprintf("%s-%s-%d", a.cfg.AppID, process, worker)
}
