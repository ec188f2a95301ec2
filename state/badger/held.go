package badger

import (
	"path/filepath"

	"github.com/leatlog/leat/state"
)

// Held returns the position of the checkpoint of a task's store without opening the store. It
// returns false if there is no valid checkpoint. Opening the store may still find that its files
// differ from the checkpoint.
func (b *Backend) Held(task, store string) (state.Position, bool) {
	c, err := readCheckpoint(filepath.Join(b.config.Dir, task, store))
	if err != nil {
		return state.Position{}, false
	}
	return c.position, true
}
