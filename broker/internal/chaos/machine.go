//go:build linux

package main

import (
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"github.com/leatlog/leat/internal/testenv/procs"
)

// checkMachine returns an error if this machine can't run the harness. For example, a container may not be allowed to
// create networks, or a firewall may block their traffic.
func checkMachine() error {
	self, err := os.Executable()
	if err != nil {
		return err
	}
	n, err := newNetwork([]int{clients, 1, 2})
	if err != nil {
		return err
	}
	defer n.remove()
	dir, err := os.MkdirTemp("", "chaos")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	disk := filepath.Join(dir, "disk")
	if err := procs.MakeDisk(disk, 1<<20); err != nil {
		return err
	}
	defer func() { _ = procs.RemoveDisk(disk) }()
	if err := reach(n.address(1)); err != nil {
		return err
	}
	if out, err := n.command(2, self, "reach", n.address(1)).CombinedOutput(); err != nil {
		return fmt.Errorf("from another network namespace: %w: %s", err, out)
	}
	return nil
}

// reach checks that packets arrive at an address. Nothing should be listening there, so "connection refused" means
// success.
func reach(address string) error {
	c, err := net.DialTimeout("tcp", address+":9092", 5*time.Second)
	switch {
	case err == nil:
		return errors.Join(fmt.Errorf("another program uses the address %s", address), c.Close())
	case errors.Is(err, syscall.ECONNREFUSED):
		return nil
	}
	return err
}
