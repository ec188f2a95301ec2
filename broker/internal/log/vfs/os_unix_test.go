//go:build unix

package vfs

import (
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"
)

// Until a new child process runs its program, it has a copy of each file descriptor.
func TestLockEndsWhileAChildProcessStarts(t *testing.T) {
	name := filepath.Join(t.TempDir(), ".lock")
	l, err := OS{}.Lock(name)
	must(t, err)
	inherited, err := unix.Dup(int(l.(osLock).file.Fd()))
	must(t, err, l.Close())
	defer unix.Close(inherited)
	l, err = OS{}.Lock(name)
	must(t, err)
	must(t, l.Close())
}
