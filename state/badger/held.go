package badger

import (
	"fmt"
	"os"
	"path/filepath"

	"github.com/leatlog/leat/state"
)

// Held returns a store's checkpointed position without opening the store, or false if there is no valid checkpoint.
// It doesn't verify the store's files, so Open may still find them damaged.
func (b *Backend) Held(task, store string) (state.Position, bool) {
	c, err := readCheckpoint(filepath.Join(b.config.Dir, task, store))
	if err != nil {
		return state.Position{}, false
	}
	return c.position, true
}

// Rename gives a store another name, and replaces any store of that name. Both stores must be closed.
func (b *Backend) Rename(task, from, to string) error {
	return b.whileClosed(task, from, func(source string) error {
		return b.whileClosed(task, to, func(target string) error {
			if err := os.RemoveAll(target); err != nil {
				return err
			}
			return os.Rename(source, target)
		})
	})
}

// Remove deletes a closed store's files. It does nothing if there are none.
func (b *Backend) Remove(task, store string) error { return b.whileClosed(task, store, os.RemoveAll) }

// whileClosed calls change with a store's directory, and keeps the store from being opened meanwhile.
func (b *Backend) whileClosed(task, store string, change func(dir string) error) error {
	id := filepath.Join(task, store)
	if !filepath.IsLocal(id) || filepath.Dir(id) != task || filepath.Base(id) != store {
		return fmt.Errorf("badger: invalid store %q of task %q: use the names that were passed to Open", store, task)
	}
	if err := b.register(id); err != nil {
		return fmt.Errorf("badger: store %q of task %q: %w", store, task, err)
	}
	defer b.unregister(id)
	return change(filepath.Join(b.config.Dir, id))
}
