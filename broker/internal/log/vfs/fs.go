// Package vfs abstracts the broker's file system, in the style of Pebble's vfs. [OS] is the real file system. [Mem]
// lives in memory and can simulate losing unsynced data. [Faulty] injects errors, delays and full disks, and
// [Watched] detects operations that hang.
package vfs

import (
	"errors"

	"github.com/leatlog/leat/broker/filesystem"
)

// Check for these errors with errors.Is.
var (
	// ErrNoSpace means that the disk is full. OS returns it for ENOSPC and EDQUOT.
	ErrNoSpace = errors.New("no space left on device")
	// ErrLocked means that another process holds the lock.
	ErrLocked = errors.New("locked by another process")
)

// The interfaces are defined in a public package, so that users can implement them in their tests.
type (
	FS   = filesystem.FS
	File = filesystem.File
)
