package archive

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strconv"
	"strings"
)

// oldPositions is where release afc7905 kept the positions. Each partition has a folder there, in which the name of an empty
// file is the position. That release published each batch at once, so it left no unfinished files.
const oldPositions = ".positions"

// oldPosition returns the position that release afc7905 has left for a partition, or 0 if it hasn't written the partition.
func (d directory) oldPosition(partition string) (position int64, err error) {
	stored, err := os.ReadDir(d.path(oldPositions, partition))
	if errors.Is(err, fs.ErrNotExist) {
		return 0, nil
	}
	if err != nil {
		return 0, err
	}
	for _, entry := range stored {
		if n, err := strconv.ParseInt(entry.Name(), 10, 64); err == nil {
			position = max(position, n)
		}
	}

	// The position was stored after the batch, and wasn't synced. So after a crash, the published files can be ahead of it.
	published, err := os.ReadDir(d.path())
	for _, entry := range published {
		offsets, isOwn := strings.CutPrefix(entry.Name(), partition+".")
		var from, to int64
		if _, err := fmt.Sscanf(offsets, "%d-%d.jsonl", &from, &to); isOwn && err == nil {
			position = max(position, to)
		}
	}
	return position, err
}

// hasOldPosition reports whether release afc7905 has written a partition to a store.
func hasOldPosition(s store, partition string) (bool, error) {
	d, isDirectory := s.(directory)
	if !isDirectory {
		return false, nil
	}
	position, err := d.oldPosition(partition)
	return position > 0, err
}
