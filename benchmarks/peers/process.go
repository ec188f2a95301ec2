package peers

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"
)

// process is a child process.
type process struct {
	cmd   *exec.Cmd
	log   string
	in    io.Writer
	out   io.Reader
	ended chan struct{}
}

// scope owns a directory and processes.
type scope struct {
	dir       string
	processes []*process
	cleanups  []func()
}

// start starts a process that runs until the scope is reset.
func (s *scope) start(command ...string) (*process, error) {
	cmd := exec.Command(command[0], command[1:]...)
	cmd.SysProcAttr = dieWithParent()
	return s.startCommand(cmd)
}

func (s *scope) startCommand(cmd *exec.Cmd) (*process, error) {
	if err := os.MkdirAll(s.dir, 0o700); err != nil {
		return nil, err
	}
	log, err := os.CreateTemp(s.dir, "*.log")
	if err != nil {
		return nil, err
	}
	defer log.Close()
	p := &process{cmd: cmd, log: log.Name(), ended: make(chan struct{})}
	p.cmd.Stderr = log
	p.in, err = p.cmd.StdinPipe()
	if err != nil {
		return nil, err
	}
	p.out, err = p.cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if err := p.cmd.Start(); err != nil {
		return nil, err
	}
	go func() {
		_ = p.cmd.Wait()
		close(p.ended)
	}()
	s.processes = append(s.processes, p)
	return p, nil
}

// onReset registers a function that reset calls while the processes still run.
func (s *scope) onReset(f func()) { s.cleanups = append(s.cleanups, f) }

// reset kills the processes and removes the directory.
func (s *scope) reset() error {
	for _, f := range s.cleanups {
		f()
	}
	for _, p := range s.processes {
		p.kill()
	}
	*s = scope{dir: s.dir}
	return os.RemoveAll(s.dir)
}

func (p *process) kill() {
	_ = p.cmd.Process.Kill()
	<-p.ended
}

// err returns nil while the process runs, and then an error with the end of its log.
func (p *process) err() error {
	select {
	case <-p.ended:
		return fmt.Errorf("%s ended (%v)\n%s", filepath.Base(p.cmd.Path), p.cmd.ProcessState, p.endOfLog())
	default:
		return nil
	}
}

func (p *process) endOfLog() []byte {
	log, _ := os.ReadFile(p.log)
	return log[max(0, len(log)-4000):]
}

// ask sends a command (see [serveCommands]) and returns the reply. It kills the process if ctx ends first.
func (p *process) ask(ctx context.Context, command ...string) (reply int64, err error) {
	defer context.AfterFunc(ctx, p.kill)()
	if _, err = fmt.Fprintln(p.in, strings.Join(command, "\t")); err == nil {
		_, err = fmt.Fscanln(p.out, &reply)
	}
	if err != nil {
		p.kill()
		return 0, fmt.Errorf("command %q: %w: %w", command[0], err, p.err())
	}
	return reply, nil
}

// retry calls f until it succeeds, ctx ends or one of the processes ends. There must be at least one process.
func retry(ctx context.Context, f func() error, needed ...*process) error {
	for err := f(); err != nil; err = f() {
		time.Sleep(10 * time.Millisecond)
		for _, p := range needed {
			if err := p.err(); err != nil {
				return err
			}
		}
		if ctx.Err() != nil {
			return fmt.Errorf("%w: %w\n%s", ctx.Err(), err, needed[0].endOfLog())
		}
	}
	return nil
}

// freeAddresses returns n unused loopback addresses. Their ports are below both the system's ephemeral range and the
// range used by package brokertest.
func freeAddresses(n int) (addresses []string, err error) {
	for _, port := range rand.Perm(2000) {
		l, err := net.Listen("tcp", fmt.Sprint("127.0.0.1:", 10_000+port))
		if err != nil {
			continue
		}
		addresses = append(addresses, l.Addr().String())
		if l.Close() == nil && len(addresses) == n {
			return addresses, nil
		}
	}
	return nil, errors.New("too few ports from 10000 to 11999 are free")
}
