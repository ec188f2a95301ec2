//go:build !unix

package file

import "io/fs"

// inodeOf returns 0, so files are recognized only by their names and content.
func inodeOf(fs.FileInfo) uint64 { return 0 }
