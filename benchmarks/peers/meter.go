package peers

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	gopsutil "github.com/shirou/gopsutil/v4/process"
)

// usage is what a process has used so far. It comes from /proc, so it is zero on systems other than Linux.
type usage struct {
	cpu, compiling float64 // seconds
	read, written  float64 // bytes
}

// pid is a process, which need not be a child.
type pid int

func (p pid) proc(name string) string { return fmt.Sprintf("/proc/%d/%s", p, name) }

func (p *process) pid() pid { return pid(p.cmd.Process.Pid) }

func (p pid) usage() (u usage) {
	u.read = procValue(p.proc("io"), "\nread_bytes:")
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
func (p pid) memory() float64 { return procValue(p.proc("status"), "\nRssAnon:") / 1024 }

func (p pid) openFiles() int {
	files, _ := os.ReadDir(p.proc("fd"))
	return len(files)
}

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

// metered calls work and adds p's resource usage to the resulting sample. work also returns how many records or kB it
// processed.
func (t *trial) metered(p *process, work func() (sample, float64, error)) (sample, error) {
	return t.meteredGroup(processGroup{p}, work)
}

// processGroup is a set of processes whose usage is added up.
type processGroup []*process

func (g processGroup) usage() (sum usage) {
	for _, p := range g {
		u := p.pid().usage()
		sum.cpu += u.cpu
		sum.read += u.read
		sum.written += u.written
	}
	return sum
}

// holdings returns the MiB of memory and the number of open files.
func (g processGroup) holdings() (memory float64, files int) {
	for _, p := range g {
		memory += p.pid().memory()
		files += p.pid().openFiles()
	}
	return memory, files
}

// meteredGroup is like [trial.metered] for several processes.
func (t *trial) meteredGroup(g processGroup, work func() (sample, float64, error)) (sample, error) {
	ctx, stop := context.WithCancel(context.Background())
	peak := make(chan sample)
	go func() {
		var highest sample
		for ctx.Err() == nil {
			select {
			case <-time.After(100 * time.Millisecond):
			case <-ctx.Done():
			}
			memory, files := g.holdings()
			highest.Memory = max(highest.Memory, memory)
			highest.Files = max(highest.Files, files)
		}
		peak <- highest
	}()
	from := g.usage()
	jit := t.watchJIT()
	s, amount, err := work()
	stop()
	highest := <-peak
	s.Memory = highest.Memory
	s.Files = highest.Files
	s.JIT = jit()
	to := g.usage()
	if amount > 0 {
		s.CPU = (to.cpu - from.cpu) * 1e6 / amount
		s.Read = (to.read - from.read) / amount
		s.Written = (to.written - from.written) / amount
	}
	return s, err
}

// meteredAtDevice is like [trial.meteredGroup], but counts the bytes that the disks receive. It syncs them before and
// after work, so a system that leaves its writes in the page cache is charged for them too.
func (t *trial) meteredAtDevice(g processGroup, work func() (sample, float64, error)) (sample, error) {
	t.syncDisks()
	before := writtenToDevices()
	var amount float64
	s, err := t.meteredGroup(g, func() (s sample, _ float64, err error) {
		s, amount, err = work()
		return s, amount, err
	})
	t.syncDisks()
	s.Written = (writtenToDevices() - before) / max(1, amount)
	return s, err
}

// writtenToDevices returns the bytes that the whole machine has sent to its disks. A process's own counter overstates
// small and repeated writes, because it charges a whole page cache folio whenever a part of one becomes dirty.
func writtenToDevices() float64 { return 1024 * procValue("/proc/vmstat", "\npgpgout") }

// watchJIT returns a function that reports the highest percentage of CPU time that any of the trial's JVMs has spent
// compiling since watchJIT was called. It divides by the elapsed time if that is longer, because even a nearly idle
// JVM compiles a method now and then.
func (t *trial) watchJIT() func() float64 {
	start := time.Now()
	before := map[*process]usage{}
	for _, jvm := range t.jvms {
		before[jvm] = jvm.pid().usage()
	}
	return func() (percent float64) {
		for jvm, from := range before {
			to := jvm.pid().usage()
			percent = max(percent, 100*(to.compiling-from.compiling)/max(to.cpu-from.cpu, time.Since(start).Seconds()))
		}
		return percent
	}
}

// meteredTogether is like [trial.metered], but sums the usage of this process, the trial's processes and their
// children. Memory is sampled at the end and excludes this process. Disk writes are counted machine-wide.
func (t *trial) meteredTogether(work func() (sample, float64, error)) (sample, error) {
	before, _ := t.totalUsage()
	jit := t.watchJIT()
	s, amount, err := work()
	s.JIT = jit()
	after, memory := t.totalUsage()
	s.CPU = (after.cpu - before.cpu) * 1e6 / max(1, amount)
	s.Written = (after.written - before.written) / max(1, amount)
	s.Memory = memory
	return s, err
}

func (t *trial) totalUsage() (sum usage, memory float64) {
	var all []pid
	for _, p := range t.scope.processes {
		all = append(all, p.pid())
		children, _ := (&gopsutil.Process{Pid: int32(p.pid())}).Children()
		for _, child := range children {
			all = append(all, pid(child.Pid))
		}
	}
	sum = usage{cpu: pid(os.Getpid()).usage().cpu, written: writtenToDevices()}
	for _, p := range all {
		sum.cpu += p.usage().cpu
		memory += (procValue(p.proc("smaps_rollup"), "\nPss_Anon:") + procValue(p.proc("smaps_rollup"), "\nPss_Shmem:")) / 1024
	}
	return sum, memory
}
