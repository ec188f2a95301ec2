package badger

import (
	"fmt"
	"time"

	"github.com/leatlog/leat/internal/background"
	"github.com/leatlog/leat/state"
)

// watchInterval is how often the backend checks the free space and the disk reads. A check takes a few microseconds.
const watchInterval = 100 * time.Millisecond

// Room returns nil while there is enough disk space. If less than Config.ReserveBytes is free, it
// returns an error that wraps state.ErrNoSpace. Open stores return that error too: close them, and
// open them again when Room returns nil. Room is fast and safe for concurrent use.
func (b *Backend) Room() error {
	if full := b.full.Load(); full != nil {
		return *full
	}
	return nil
}

// watch checks the disk until stop is called.
func (b *Backend) watch() (stop func()) {
	var activity diskActivity
	return background.Every(watchInterval, func(now time.Time) {
		b.checkSpace()
		b.isReadingDisk.Store(activity.isReading(now))
	})
}

// checkSpace compares the free space with the reserve, and suspends the stores if there is too little.
func (b *Backend) checkSpace() {
	free, _, err := b.config.diskSpace(b.config.Dir)
	if err != nil {
		return // the next write reports the error
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	switch full := b.full.Load() != nil; {
	case !full && free < b.config.ReserveBytes:
		b.enough = b.config.ReserveBytes * 3 / 2 // leave a margin to avoid flapping
		reason := fmt.Errorf("%w: %s has %d MiB free, less than the reserve of %d MiB: remove unrelated files or use a larger disk: %d MiB are enough to go on",
			state.ErrNoSpace, b.config.Dir, free>>20, b.config.ReserveBytes>>20, b.enough>>20)
		b.full.Store(&reason)
		for _, e := range b.open {
			if e != nil {
				go e.suspend(reason)
			}
		}
	case full && free >= b.enough:
		b.full.Store(nil)
	}
}

// checkRoom returns state.ErrNoSpace if writing n bytes may fill the disk.
func (b *Backend) checkRoom(n int64) error {
	free, _, err := b.config.diskSpace(b.config.Dir)
	if err != nil {
		return fmt.Errorf("look up the free space of %s: %w", b.config.Dir, err)
	}
	if free < n {
		return fmt.Errorf("%w: %s has %d MiB free and writing needs %d MiB: remove unrelated files or use a larger disk",
			state.ErrNoSpace, b.config.Dir, free>>20, n>>20)
	}
	return nil
}
