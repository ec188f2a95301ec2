package cli

import "syscall"

// noOrphans makes the kernel kill a process when the test ends.
func noOrphans() *syscall.SysProcAttr { return &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL} }
