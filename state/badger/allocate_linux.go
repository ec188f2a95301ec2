package badger

import (
	"os"

	"golang.org/x/sys/unix"
)

// allocate reserves blocks for the first n bytes of f without changing its size, so that later
// writes to them cannot fail on a full disk. It returns errors.ErrUnsupported on some file systems.
func allocate(f *os.File, n int64) error {
	return unix.Fallocate(int(f.Fd()), unix.FALLOC_FL_KEEP_SIZE, 0, n)
}
