//go:build linux

// Package procs runs programs that a test kills, suspends and starves of disk space.
package procs

import (
	"bytes"
	"errors"
	"fmt"
	"iter"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"syscall"
	"time"
)

// Process is a program that a test starts again and again. Its methods are not safe for concurrent use.
type Process struct {
	Name string
	// Log is the file that receives the program's output.
	Log string
	// Command returns the command to start.
	Command func() *exec.Cmd

	cmd   *exec.Cmd // nil if the process isn't running
	ended chan struct{}
}

// Start starts the program. The kernel kills it when the test ends.
func (p *Process) Start() error {
	log, err := os.OpenFile(p.Log, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	defer log.Close()
	cmd := p.Command()
	cmd.Stdout = log
	cmd.Stderr = log
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
	if err := cmd.Start(); err != nil {
		return err
	}
	ended := make(chan struct{})
	p.cmd = cmd
	p.ended = ended
	go func() {
		defer close(ended)
		_ = cmd.Wait() // State has the result
	}()
	return nil
}

// Ended returns a channel that is closed when the process ends.
func (p *Process) Ended() <-chan struct{} { return p.ended }

// State returns how the last process ended.
func (p *Process) State() *os.ProcessState { return p.cmd.ProcessState }

// Signal sends a signal if the process is running.
func (p *Process) Signal(s syscall.Signal) {
	if p.cmd != nil {
		_ = p.cmd.Process.Signal(s) // it may have ended just now
	}
}

// Kill ends the process like kill -9.
func (p *Process) Kill() {
	if p.cmd != nil {
		p.Signal(syscall.SIGKILL)
		<-p.ended
		p.cmd = nil
	}
}

// Stop ends the process with SIGTERM and returns its exit status. It fails if the process panics or does not
// end within a minute.
func (p *Process) Stop() (status int, err error) {
	if p.cmd == nil {
		return 0, nil
	}
	p.Signal(syscall.SIGTERM)
	select {
	case <-p.ended:
	case <-time.After(time.Minute):
		return 0, fmt.Errorf("%s did not end within a minute after SIGTERM", p.Name)
	}
	state := p.cmd.ProcessState
	p.cmd = nil
	killed := state.Sys().(syscall.WaitStatus)
	if killed.ExitStatus() > 1 || (killed.Signaled() && killed.Signal() != syscall.SIGTERM) { // dying from SIGTERM is fine: a new process may not have its handler yet
		return 0, fmt.Errorf("%s ended with %v: see %s", p.Name, state, p.Log)
	}
	return killed.ExitStatus(), nil
}

// Died reports whether the process ended by itself.
func (p *Process) Died() bool {
	if p.cmd == nil {
		return false
	}
	select {
	case <-p.ended:
		return true
	default:
		return false
	}
}

// LastWords returns the last line of the log, or the first line of a panic.
func (p *Process) LastWords() string {
	text, err := os.ReadFile(p.Log)
	if err != nil {
		return err.Error()
	}
	for _, sign := range []string{"\npanic: ", "\nfatal error: "} {
		if at := bytes.LastIndex(text, []byte(sign)); at >= 0 {
			text, _, _ = bytes.Cut(text[at+1:], []byte("\n"))
			return string(text)
		}
	}
	text = bytes.TrimSpace(text)
	return string(text[bytes.LastIndexByte(text, '\n')+1:])
}

// MakeDisk mounts an in-memory file system of size bytes on dir.
func MakeDisk(dir string, size int) error {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	if err := syscall.Mount("tmpfs", dir, "tmpfs", 0, fmt.Sprint("size=", size)); err != nil {
		return fmt.Errorf("mount a disk on %s: %w", dir, err)
	}
	return nil
}

// RemoveDisk unmounts a disk.
func RemoveDisk(dir string) error { return syscall.Unmount(dir, syscall.MNT_DETACH) }

// FillDisk fills dir's disk until only the given number of bytes is free. It writes at most 200 MB/s, so that
// programs sharing the small disk have time to notice. Call free to release the space.
func FillDisk(dir string, left int) (free func() error, err error) {
	name := filepath.Join(dir, "ballast")
	f, err := os.Create(name)
	if err != nil {
		return nil, err
	}
	for block := make([]byte, 1<<20); ; time.Sleep(5 * time.Millisecond) {
		var disk syscall.Statfs_t
		if err := syscall.Statfs(dir, &disk); err != nil {
			return nil, errors.Join(err, f.Close())
		}
		free := int(disk.Bavail) * int(disk.Bsize)
		if free <= left {
			break
		}
		// Other processes share the disk and may have filled it already, so ignore ENOSPC.
		if _, err := f.Write(block[:min(free, len(block))]); err != nil && !errors.Is(err, syscall.ENOSPC) {
			return nil, errors.Join(err, f.Close())
		}
	}
	return func() error { return errors.Join(f.Close(), os.Remove(name)) }, nil
}

// Schedule yields random elements of list, numbered from 0, until duration has passed. Every element appears once
// before any is repeated.
func Schedule[T any](random *rand.Rand, duration time.Duration, list []T) iter.Seq2[int, T] {
	end := time.Now().Add(duration)
	list = slices.Clone(list)
	return func(yield func(int, T) bool) {
		for i := 0; time.Now().Before(end); i++ {
			if i%len(list) == 0 {
				random.Shuffle(len(list), func(a, b int) { list[a], list[b] = list[b], list[a] })
			}
			if !yield(i, list[i%len(list)]) {
				return
			}
		}
	}
}
