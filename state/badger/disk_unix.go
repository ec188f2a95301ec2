//go:build unix

package badger

import (
	"errors"
	"os"
	"slices"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"
)

func diskSpace(path string) (free, size int64, err error) {
	var s unix.Statfs_t
	if err := unix.Statfs(path, &s); err != nil {
		return 0, 0, err
	}
	return int64(s.Bavail) * int64(s.Bsize), int64(s.Blocks) * int64(s.Bsize), nil
}

// diskReads returns a number that grows whenever the process reads from a disk.
func diskReads() int64 {
	var usage unix.Rusage
	_ = unix.Getrusage(unix.RUSAGE_SELF, &usage) // fails only for invalid arguments
	return int64(usage.Inblock) + int64(usage.Majflt)
}

// adviseWillNeed starts to read a part of a mapped file. If that fails, the part is read when it is used.
func adviseWillNeed(mapped []byte) { _ = unix.Madvise(mapped, unix.MADV_WILLNEED) }

func lockFile(f *os.File) error { return unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB) }

// unlockFile must be called before closing f. Closing alone isn't enough, because a child process that is just
// starting holds a copy of the descriptor, which would keep the lock alive.
func unlockFile(f *os.File) error { return unix.Flock(int(f.Fd()), unix.LOCK_UN) }

// isResourceError reports whether err was caused by running out of file descriptors, memory or disk space. It also
// matches on the message, because Badger doesn't wrap all errors.
func isResourceError(err error) bool {
	return slices.ContainsFunc([]syscall.Errno{unix.EMFILE, unix.ENFILE, unix.ENOMEM, unix.ENOSPC, unix.EDQUOT}, func(number syscall.Errno) bool {
		return errors.Is(err, number) || strings.Contains(err.Error(), number.Error())
	})
}
