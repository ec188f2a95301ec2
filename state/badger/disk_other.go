//go:build !unix

package badger

import (
	"math"
	"os"
)

// diskSpace can't measure free space on this platform, so it reports unlimited space. Stores therefore aren't
// protected against full disks.
func diskSpace(string) (free, size int64, err error) { return math.MaxInt64, math.MaxInt64, nil }

func diskReads() int64 { return 0 }

func adviseWillNeed([]byte) {}

// lockFile can't keep other processes out on this platform.
func lockFile(*os.File) error { return nil }

func unlockFile(*os.File) error { return nil }

func isResourceError(error) bool { return false }
