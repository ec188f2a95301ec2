//go:build unix

package badger

import (
	"testing"

	"golang.org/x/sys/unix"
)

// Until a new child process runs its program, it has a copy of each file descriptor.
func TestLockEndsWhileAChildProcessStarts(t *testing.T) {
	config := Config{Dir: t.TempDir()}
	for range 2 {
		b, err := New(config)
		if err != nil {
			t.Fatal(err)
		}
		inherited, err := unix.Dup(int(b.lock.Fd()))
		if err != nil {
			t.Fatal(err)
		}
		defer unix.Close(inherited)
		if err := b.Close(); err != nil {
			t.Fatal(err)
		}
	}
}
