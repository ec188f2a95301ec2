// Package vfs is the file system of the broker. There are three implementations: [OS] is the real
// one, [Mem] is in memory and can lose data that was not synced, and [Faulty] injects errors,
// delays and full disks. The idea comes from pebble's vfs.
package vfs

import (
	"errors"

	"github.com/leatlog/leat/broker/filesystem"
)

// Check for these errors with errors.Is.
var (
	// ErrNoSpace says that the disk is full. OS returns it for ENOSPC and EDQUOT.
	ErrNoSpace = errors.New("no space left on device")
	// ErrLocked says that another process holds the lock.
	ErrLocked = errors.New("locked by another process")
)

// The interfaces are public, so that the tests of users can implement them.
type (
	FS   = filesystem.FS
	File = filesystem.File
)
