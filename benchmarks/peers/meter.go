package peers

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"
)

// usage is what a process has used so far. It comes from /proc, so it is zero on systems other than Linux.
type usage struct {
	cpu, compiling float64 // seconds
	written        float64 // bytes
}

func (p *process) proc(name string) string {
	return fmt.Sprintf("/proc/%d/%s", p.cmd.Process.Pid, name)
}

func (p *process) usage() (u usage) {
	u.written = procValue(p.proc("io"), "\nwrite_bytes:")
	_, u.cpu = procTime(p.proc("stat"))
	threads, _ := filepath.Glob(p.proc("task/*/stat"))
	for _, thread := range threads {
		if name, seconds := procTime(thread); strings.HasSuffix(name, " CompilerThre") { // the kernel shortens names
			u.compiling += seconds
		}
	}
	return u
}

// memory returns the resident MiB without mapped files, which belong to the page cache.
func (p *process) memory() float64 { return procValue(p.proc("status"), "\nRssAnon:") / 1024 }

func procValue(file, label string) (value float64) {
	text, _ := os.ReadFile(file)
	_, rest, _ := strings.Cut(string(text), label)
	_, _ = fmt.Sscan(rest, &value)
	return value
}

func procTime(file string) (name string, seconds float64) {
	text, _ := os.ReadFile(file)
	name, rest, _ := strings.Cut(string(text), ") ")
	var user, system float64
	if fields := strings.Fields(rest); len(fields) > 12 {
		_, _ = fmt.Sscan(fields[11]+" "+fields[12], &user, &system)
	}
	return name, (user + system) / 100
}

// metered calls work, which returns a sample and the number of records or kB in it, and adds what that has cost p.
func (t *trial) metered(p *process, work func() (sample, float64, error)) (sample, error) {
	ctx, stop := context.WithCancel(context.Background())
	peak := make(chan float64)
	go func() {
		var highest float64
		for ctx.Err() == nil {
			select {
			case <-time.After(100 * time.Millisecond):
			case <-ctx.Done():
			}
			highest = max(highest, p.memory())
		}
		peak <- highest
	}()
	before := map[*process]usage{p: p.usage()}
	for _, jvm := range t.jvms {
		before[jvm] = jvm.usage()
	}
	s, amount, err := work()
	stop()
	s.Memory = <-peak
	for q, from := range before {
		to := q.usage()
		s.JIT = max(s.JIT, 100*(to.compiling-from.compiling)/max(0.01, to.cpu-from.cpu))
		if q == p && amount > 0 {
			s.CPU, s.Written = (to.cpu-from.cpu)*1e6/amount, (to.written-from.written)/amount
		}
	}
	return s, err
}
