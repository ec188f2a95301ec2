package peers

import "syscall"

// dieWithParent makes the kernel kill a child even if this process crashes.
func dieWithParent() *syscall.SysProcAttr { return &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL} }

func syncDisks() { syscall.Sync() }
