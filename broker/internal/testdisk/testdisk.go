// Package testdisk lets tests replace a broker's file system, which the public API doesn't expose.
package testdisk

import "github.com/leatlog/leat/broker/internal/log/vfs"

// Package broker sets these functions when it is initialized. The argument config must be a *broker.Config.
var (
	// Set makes the broker use the given file system instead of the operating system's.
	Set func(config any, disk vfs.FS)
	// Of returns the file system that was passed to Set, or nil.
	Of func(config any) vfs.FS
)
