package badger

import (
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
