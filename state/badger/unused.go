package badger

import (
	"cmp"
	"errors"
	"os"
	"path/filepath"
	"time"

	"github.com/leatlog/leat/state"
)

// trashName is the directory for a store that is being deleted. No task can have that name.
const trashName = ".trash"

// RemoveUnused deletes the stores that haven't been open for a period, except those for which isNeeded returns true. It returns
// their names, in the form "task/store". The period begins no earlier than the call to [New].
//
// It deletes only what a changelog can restore. So it keeps stores without a changelog, and those whose checkpoint it can't read.
// It also keeps event stores, which are the last copy if their topic is lost. Only one goroutine may call it at a time.
func (b *Backend) RemoveUnused(period time.Duration, isNeeded func(task, store string) bool) (removed []string, _ error) {
	trash := filepath.Join(b.config.Dir, trashName)
	if err := os.RemoveAll(trash); err != nil { // a crash may have left it behind
		return nil, err
	}
	tasks, err := os.ReadDir(b.config.Dir)
	if err != nil {
		return nil, err
	}
	var failed []error
	for _, task := range tasks {
		if !task.IsDir() {
			continue
		}
		stores, err := os.ReadDir(filepath.Join(b.config.Dir, task.Name()))
		if !errors.Is(err, os.ErrNotExist) && !errors.Is(err, os.ErrPermission) { // not every directory belongs to a task
			failed = append(failed, err)
		}
		for _, store := range stores {
			id := filepath.Join(task.Name(), store.Name())
			if isNeeded(task.Name(), store.Name()) {
				continue
			}
			isMoved, err := b.moveIfUnused(id, period, trash)
			if isMoved {
				removed = append(removed, id)
				err = os.RemoveAll(trash)
			}
			failed = append(failed, err)
		}
	}
	return removed, errors.Join(failed...)
}

// moveIfUnused moves an expendable store away. That takes only a moment, so a task that wants to open the store can wait.
func (b *Backend) moveIfUnused(id string, period time.Duration, to string) (isMoved bool, _ error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	closedAt := cmp.Or(b.closedAt[id], b.createdAt)
	if _, isOpen := b.open[id]; isOpen || time.Since(closedAt) < period {
		return false, nil
	}
	dir := filepath.Join(b.config.Dir, id)
	c, err := readCheckpoint(dir)
	if isRestorable := err == nil && c.kind != state.Events && c.position.Offset > 0; !isRestorable {
		return false, nil
	}
	delete(b.closedAt, id)
	err = os.Rename(dir, to)
	return err == nil, err
}
