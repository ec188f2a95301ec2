//go:build !linux

package peers

import "syscall"

func dieWithParent() *syscall.SysProcAttr { return nil }

func syncDisks() {}

func unprivileged(string) (*syscall.SysProcAttr, error) { return nil, nil }

func evict(string) error { return nil }
