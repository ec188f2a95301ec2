//go:build !linux

package cli

import "syscall"

// noOrphans does nothing on this system.
func noOrphans() *syscall.SysProcAttr { return nil }
