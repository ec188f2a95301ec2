package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/shirou/gopsutil/v4/process"

	"github.com/leatlog/leat/stream"
)

const (
	// budget is stream.Config.MemoryBytes of a load, and limit the memory that its process may use.
	budget, limit = 512 << 20, 768 << 20
	// An idle app may use this share of a core, and this much disk.
	idleCPU, idleDisk = 0.03, 100 << 20
	// idleTime is how long an idle app is watched. It includes a checkpoint.
	idleTime = 35 * time.Second
)

// usage is what the process of a load has needed.
type usage struct {
	memory, disk int64 // the greatest resident size without mapped files, and the size of the state
	took, cpu    time.Duration
	idle         float64 // share of a core after the last result, for a load that idles
}

// checkBudget runs loads, with their records multiplied by scale.
func checkBudget(scale float64, names []string) error {
	for _, name := range names {
		if !slices.ContainsFunc(loads, func(l load) bool { return l.name == name }) {
			return fmt.Errorf("there is no load %q: leave out the names to run all", name)
		}
	}
	fmt.Printf("%-14s%10s%12s%11s%12s%14s\n", "", "records", "memory", "disk", "records/s", "CPU/record")
	var failed []error
	for _, l := range loads {
		if len(names) > 0 && !slices.Contains(names, l.name) {
			continue
		}
		records := max(1, int(float64(l.records)*scale))
		u, err := runLoad(l, records)
		if err != nil {
			return fmt.Errorf("%s: %w", l.name, err)
		}
		fmt.Printf("%-14s%10d%8d MiB%7d MiB%12.0f%11.1f µs", l.name, records, u.memory>>20, u.disk>>20,
			float64(records)/u.took.Seconds(), u.cpu.Seconds()*1e6/float64(records))
		if l.idles {
			fmt.Printf(", then %.1f %% of a core", 100*u.idle)
		}
		if fmt.Println(); u.memory > limit {
			failed = append(failed, fmt.Errorf("%s: %d MiB of memory exceed the limit of %d MiB", l.name, u.memory>>20, limit>>20))
		}
		if l.idles && (u.idle >= idleCPU || u.disk >= idleDisk) {
			failed = append(failed, fmt.Errorf("%s: an idle app may use %.0f %% of a core and %d MiB of disk", l.name, 100*idleCPU, idleDisk>>20))
		}
	}
	return errors.Join(failed...)
}

// runLoad runs a load on a new broker.
func runLoad(l load, records int) (u usage, err error) {
	c, err := startCluster(l.partitions)
	if err != nil {
		return u, err
	}
	defer func() { err = errors.Join(err, c.close()) }()
	if err := l.write(c.broker.Addr(), records); err != nil {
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
	u, err = watchLoad(c, app.Process.Pid, l.idles)
	if err = errors.Join(err, app.Process.Signal(syscall.SIGTERM), app.Wait()); err == nil {
		err = c.checkOutput(records)
	}
	if err != nil {
		return u, fmt.Errorf("%w; the log of the app:\n%s", err, &log)
	}
	return u, nil
}

// watchLoad measures the process of an app until it has committed all of its input.
func watchLoad(c *cluster, pid int, idles bool) (u usage, err error) {
	begin := time.Now()
	for next := begin; ; time.Sleep(20 * time.Millisecond) {
		memory, err := anonymousMemory(pid)
		if err != nil {
			return u, err
		}
		if u.memory = max(u.memory, memory); time.Now().Before(next) {
			continue
		}
		next = time.Now().Add(500 * time.Millisecond)
		if done, err := c.consumed(); err != nil {
			return u, err
		} else if done {
			break
		}
	}
	u.took = time.Since(begin)
	if u.cpu, err = cpuTime(pid); err != nil {
		return u, err
	}
	if idles {
		time.Sleep(idleTime)
		later, err := cpuTime(pid)
		if err != nil {
			return u, err
		}
		u.idle = float64(later-u.cpu) / float64(idleTime)
	}
	u.disk, err = diskUsage(c.appDir())
	return u, err
}

// anonymousMemory returns the resident memory of a process without its mapped files, which belong to the page cache.
func anonymousMemory(pid int) (int64, error) {
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	if err != nil {
		return 0, fmt.Errorf("this measurement needs Linux: %w", err)
	}
	_, rest, _ := strings.Cut(string(status), "RssAnon:")
	var kiB int64
	if _, err := fmt.Sscan(rest, &kiB); err != nil {
		return 0, errors.New("the app has ended")
	}
	return kiB << 10, nil
}

func cpuTime(pid int) (time.Duration, error) {
	t, err := (&process.Process{Pid: int32(pid)}).Times()
	if err != nil {
		return 0, err
	}
	return time.Duration((t.User + t.System) * float64(time.Second)), nil
}

// diskUsage returns the size of the blocks of a directory.
func diskUsage(dir string) (int64, error) {
	out, failed := exec.Command("du", "-sk", dir).Output() // also fails if Badger removes a file meanwhile, but has a result then
	var kiB int64
	if _, err := fmt.Sscan(string(out), &kiB); err != nil {
		return 0, fmt.Errorf("du: %w", errors.Join(failed, err))
	}
	return kiB << 10, nil
}

// write writes the input of a load: records with keys of their own, and values of which half can be compressed.
func (l load) write(address string, records int) error {
	random := rand.New(rand.NewPCG(1, 1))
	for _, topic := range l.inputs {
		w, err := stream.NewWriter(stream.Config{Bootstrap: []string{address}}, topic)
		if err != nil {
			return err
		}
		defer w.Close()
		var batch []*record
		for n := range records {
			var value []byte
			for len(value) < l.valueBytes {
				value = strconv.AppendUint(append(value, `,"measurement":`...), random.Uint64(), 36)
			}
			key := strconv.FormatUint(uint64(n)*0x9e3779b97f4a7c15, 36) // spreads the keys
			batch = append(batch, &record{Key: key, Value: string(value[:l.valueBytes]), Time: time.UnixMilli(start + int64(n/10))})
			if len(batch) == 50_000 || n == records-1 {
				if err := w.WriteRecords(context.Background(), batch...); err != nil {
					return err
				}
				batch = batch[:0]
			}
		}
	}
	return nil
}
