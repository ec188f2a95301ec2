package budget

import (
	"io/fs"
	"math"
	"os"
	"path"
	"runtime/debug"
	"strconv"
	"strings"
	"sync"
)

// Default returns the budget of an app that sets none.
func Default() int64 { return defaultOf(ownLimit(), os.DirFS("/")) }

// ownLimit returns the limit that the program had given to the garbage collector before the first app started, or 0.
var ownLimit = sync.OnceValue(func() int64 {
	if limit := debug.SetMemoryLimit(-1); limit < math.MaxInt64 {
		return limit
	}
	return 0
})

// defaultOf derives the default budget from gcLimit, if it isn't 0, or else from the memory limits in /proc and /sys
// under root.
func defaultOf(gcLimit int64, root fs.FS) int64 {
	machine, container := machineMemory(root), containerLimit(root)
	budget := int64(1 << 30)
	switch {
	case gcLimit > 0:
		budget = gcLimit
	case container > 0 && (machine == 0 || container < machine): // cgroup v1 reports "no limit" as a huge number
		budget = container / 3 * 2 // the rest is for the program's code, and for the page cache from which Badger reads
	case machine > 0:
		budget = machine / 4
	}
	return min(max(budget, Smallest), math.MaxInt)
}

// machineMemory returns the memory of a Linux machine, or 0.
func machineMemory(root fs.FS) int64 {
	for line := range strings.Lines(read(root, "proc/meminfo")) {
		if fields := strings.Fields(line); len(fields) == 3 && fields[0] == "MemTotal:" {
			return number(fields[1]) << 10
		}
	}
	return 0
}

// containerLimit returns the lowest memory limit among the process's cgroup and its ancestors, or 0. A container
// often sees its own cgroup as the root, so a missing directory doesn't end the search.
func containerLimit(root fs.FS) (lowest int64) {
	for line := range strings.Lines(read(root, "proc/self/cgroup")) {
		fields := strings.SplitN(strings.TrimSpace(line), ":", 3) // number, controllers, group
		if len(fields) < 3 {
			continue
		}
		dir, file := "sys/fs/cgroup", "memory.max"
		if strings.Contains(fields[1], "memory") { // cgroup v1
			dir, file = "sys/fs/cgroup/memory", "memory.limit_in_bytes"
		} else if fields[1] != "" {
			continue
		}
		for group := path.Join("/", fields[2]); ; group = path.Dir(group) {
			if limit := number(read(root, path.Join(dir, group, file))); limit > 0 && (lowest == 0 || limit < lowest) {
				lowest = limit
			}
			if group == "/" {
				break
			}
		}
	}
	return lowest
}

// read returns the content of a file, or "" if the system does not have it.
func read(root fs.FS, name string) string {
	content, _ := fs.ReadFile(root, name)
	return string(content)
}

// number returns 0 for a text that is not a number, such as "max".
func number(text string) int64 {
	n, _ := strconv.ParseInt(strings.TrimSpace(text), 10, 64)
	return n
}
