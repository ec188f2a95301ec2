//go:build unix

package broker

import (
	"math"
	"syscall"
)

// openFilesLimit returns how many files and sockets the process can open.
func openFilesLimit() int {
	var limit syscall.Rlimit
	if syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit) != nil {
		return math.MaxInt32
	}
	return int(min(limit.Cur, math.MaxInt32))
}
