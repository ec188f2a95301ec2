// Package durable makes changes to the operating system's directories survive a power failure. The broker's logs use
// package vfs instead, so that tests can replace their disk.
package durable

import (
	"errors"
	"os"
)

// SyncDir makes it durable that files were created in a directory, renamed or removed. It doesn't sync their contents.
func SyncDir(name string) error {
	dir, err := os.Open(name)
	if err != nil {
		return err
	}
	return errors.Join(dir.Sync(), dir.Close())
}
