package file

import (
	"context"
	"os"

	"github.com/leatlog/leat/internal/background"
	"github.com/leatlog/leat/internal/pause"
)

// watchGrowth keeps looking at the files' sizes while a pass is busy. A pass can spend minutes on a backlog, or waiting for the
// cluster. If a finished file gets more lines and is deleted in that time, the source must know that it has missed them.
//
// The function stop ends the watch, and marks the cursors of the files that have grown since they were listed.
func watchGrowth(files []*diskFile) (stop func()) {
	grown := map[*diskFile]bool{}
	stopWatching := background.Go(context.Background(), func(ctx context.Context) {
		for pause.For(ctx, pollInterval) {
			for _, f := range files {
				if f.cursor != nil && !grown[f] && f.hasGrown() {
					grown[f] = true
				}
			}
		}
	})
	return func() {
		stopWatching()
		for f := range grown {
			f.cursor.Behind = true
			f.cursor.Settled = false
		}
	}
}

// hasGrown reports whether a file is still at its path, and is larger than it was in the listing.
func (f *diskFile) hasGrown() bool {
	info, err := os.Stat(f.path)
	return err == nil && inodeOf(info) == f.stamp.Inode && info.Size() > f.stamp.Size
}
