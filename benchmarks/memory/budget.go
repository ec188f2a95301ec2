package main

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/shirou/gopsutil/v4/process"
)

const (
	// budget is the stream.Config.MemoryBytes setting for a load test. limit is the most memory that its process may use.
	budget, limit = 512 << 20, 768 << 20
	// An idle app may use this share of a core, and this much disk.
	idleCPU, idleDisk = 0.03, 100 << 20
	// idleTime is how long an idle app is measured. It is long enough to include a store checkpoint.
	idleTime = 35 * time.Second
)

// totals holds an app process's progress and resource usage since it started.
type totals struct {
	records   int // records committed per input topic
	took, cpu time.Duration
	written   int64 // bytes, to disk
}

// usage is the result of a load.
type usage struct {
	totals
	grown        totals  // the totals once all keys were inserted, before the updates began
	memory, disk int64   // peak resident size excluding mapped files, and state size
	idle         float64 // CPU cores used after the last result; measured only if load.idles is set
}

// since formats the throughput and resource usage since an earlier reading.
func (p totals) since(earlier totals) string {
	n := float64(p.records - earlier.records)
	written := p.written - earlier.written
	return fmt.Sprintf("%10.0f%7.0f s%11.0f%9.1f µs%7d MiB", n, (p.took - earlier.took).Seconds(), n/(p.took-earlier.took).Seconds(),
		(p.cpu-earlier.cpu).Seconds()*1e6/n, written>>20)
}

// checkBudget runs the named load tests, with their record and key counts multiplied by scale. If duration is
// nonzero, each test runs for that long instead of for a fixed number of records.
func checkBudget(scale float64, duration time.Duration, names []string) error {
	for _, name := range names {
		if !slices.ContainsFunc(loads, func(l load) bool { return l.name == name }) {
			return fmt.Errorf("there is no load %q: leave out the names to run all", name)
		}
	}
	fmt.Printf("%-14s%10s%9s%11s%12s%11s%11s%11s\n", "", "records", "time", "records/s", "CPU/record", "written", "memory", "disk")
	var failed []error
	for _, l := range loads {
		if len(names) > 0 && !slices.Contains(names, l.name) {
			continue
		}
		l.records = max(1, int(float64(l.records)*scale))
		l.keys = int(float64(l.keys) * scale)
		u, err := runLoad(l, duration)
		if err != nil {
			return fmt.Errorf("%s: %w", l.name, err)
		}
		fmt.Printf("%-14s%s%7d MiB%7d MiB", l.name, u.since(totals{}), u.memory>>20, u.disk>>20)
		if l.idles {
			fmt.Printf(", then %.1f %% of a core", 100*u.idle)
		}
		fmt.Println()
		if u.grown.records > 0 && u.grown.records < u.records {
			fmt.Printf("%-14s%s\n%-14s%s\n", "  new keys", u.grown.since(totals{}), "  known keys", u.since(u.grown))
		}
		if u.memory > limit {
			failed = append(failed, fmt.Errorf("%s: %d MiB of memory exceed the limit of %d MiB", l.name, u.memory>>20, limit>>20))
		}
		if u.records < l.keys {
			failed = append(failed, fmt.Errorf("%s: the time was too short for all %d keys: raise -for or lower -scale", l.name, l.keys))
		}
		if l.idles && (u.idle >= idleCPU || u.disk >= idleDisk) {
			failed = append(failed, fmt.Errorf("%s: an idle app may use %.0f %% of a core and %d MiB of disk", l.name, 100*idleCPU, idleDisk>>20))
		}
	}
	return errors.Join(failed...)
}

// runLoad runs a load on a new broker.
func runLoad(l load, duration time.Duration) (u usage, err error) {
	c, err := startCluster(l.partitions)
	if err != nil {
		return u, err
	}
	defer func() { err = errors.Join(err, c.close()) }()
	f, err := newFeeder(c, l)
	if err != nil {
		return u, err
	}
	defer f.close()
	first := l.records
	if duration > 0 {
		first = backlog
	}
	if err := f.writeUpTo(first); err != nil {
		return u, err
	}
	app, err := c.app(l.name)
	if err != nil {
		return u, err
	}
	var log bytes.Buffer
	app.Stderr = &log
	if err := app.Start(); err != nil {
		return u, err
	}
	u, err = watchLoad(f, app.Process.Pid, duration)
	if err = errors.Join(err, app.Process.Signal(syscall.SIGTERM), app.Wait()); err == nil {
		err = c.checkOutput(min(cmp.Or(l.keys, u.records), u.records), u.records) // updates of a key in one commit are combined
	}
	if err != nil {
		return u, fmt.Errorf("%w; the log of the app:\n%s", err, &log)
	}
	return u, nil
}

// watchLoad measures the process of an app, and feeds it for a duration. It returns when the app has committed all of its input.
func watchLoad(f *feeder, pid int, duration time.Duration) (u usage, err error) {
	begin := time.Now()
	stop := watchMemory(pid)
	defer func() { u.memory = stop() }()
	for u.records < f.written {
		time.Sleep(200 * time.Millisecond)
		u.totals, err = f.totals(pid, begin)
		if err != nil {
			return u, err
		}
		if f.load.keys > 0 && u.grown.records == 0 && u.records >= f.load.keys {
			u.grown = u.totals
		}
		if u.took < duration {
			if err := f.refill(u.records); err != nil {
				return u, err
			}
		}
	}
	if f.load.idles {
		time.Sleep(idleTime)
		later, err := cpuTime(pid)
		if err != nil {
			return u, err
		}
		u.idle = float64(later-u.cpu) / float64(idleTime)
	}
	u.disk, err = diskUsage(f.cluster.appDir())
	return u, err
}

// totals returns the present figures of the app with this process id.
func (f *feeder) totals(pid int, begin time.Time) (p totals, err error) {
	if _, err := processFigure(pid, "status", "RssAnon:"); err != nil {
		return p, err
	}
	_, committed, err := f.cluster.committed()
	p.records = committed / len(f.load.inputs)
	p.took = time.Since(begin)
	if err == nil {
		p.cpu, err = cpuTime(pid)
	}
	if err == nil {
		p.written, err = processFigure(pid, "io", "write_bytes:")
	}
	return p, err
}

// watchMemory samples the resident memory of a process without its mapped files, which belong to the page cache. stop returns
// the greatest sample.
func watchMemory(pid int) (stop func() int64) {
	peak := make(chan int64)
	go func() {
		var greatest int64
		for tick := time.Tick(20 * time.Millisecond); ; {
			select {
			case <-tick:
				kiB, _ := processFigure(pid, "status", "RssAnon:") // feeder.totals reads the same file and reports any error
				greatest = max(greatest, kiB<<10)
			case peak <- greatest:
				return
			}
		}
	}()
	return func() int64 { return <-peak }
}

// processFigure returns the number after a label in a file of /proc.
func processFigure(pid int, file, label string) (n int64, err error) {
	content, err := os.ReadFile(fmt.Sprintf("/proc/%d/%s", pid, file))
	if err != nil {
		return 0, fmt.Errorf("this measurement needs Linux: %w", err)
	}
	_, rest, _ := strings.Cut(string(content), label)
	if _, err := fmt.Sscan(rest, &n); err != nil {
		return 0, errors.New("the app has ended")
	}
	return n, nil
}

func cpuTime(pid int) (time.Duration, error) {
	t, err := (&process.Process{Pid: int32(pid)}).Times()
	if err != nil {
		return 0, err
	}
	return time.Duration((t.User + t.System) * float64(time.Second)), nil
}

// diskUsage returns the disk space that a directory occupies, in bytes.
func diskUsage(dir string) (int64, error) {
	out, failed := exec.Command("du", "-sk", dir).Output() // du fails if Badger deletes a file mid-scan, but still prints a total
	var kiB int64
	if _, err := fmt.Sscan(string(out), &kiB); err != nil {
		return 0, fmt.Errorf("du: %w", errors.Join(failed, err))
	}
	return kiB << 10, nil
}
