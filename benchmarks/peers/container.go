package peers

import (
	"errors"
	"fmt"
	"os"
	"path"
	"slices"
	"strconv"
	"strings"
)

// container is a memory cgroup. As in Docker or Kubernetes, its processes' page cache counts against its limit.
type container struct {
	dir string
	memoryController
}

// memoryController describes where and how this process can create memory cgroups.
type memoryController struct {
	parent string // the directory for new cgroups
	// limitFile takes the memory limit. Writing 0 to swapFile keeps the processes from swapping.
	limitFile, swapFile string
}

// findMemoryController takes the contents of /proc/self/cgroup.
func findMemoryController(memberships string) (memoryController, error) {
	const root = "/sys/fs/cgroup"
	var unified string
	for line := range strings.Lines(memberships) {
		_, rest, _ := strings.Cut(strings.TrimSpace(line), ":")
		controllers, own, _ := strings.Cut(rest, ":")
		if slices.Contains(strings.Split(controllers, ","), "memory") {
			return memoryController{path.Join(root, "memory", own), "memory.limit_in_bytes", "memory.swappiness"}, nil
		}
		if controllers == "" {
			unified = own
		}
	}
	if unified == "" {
		return memoryController{}, errors.New("this process has no memory cgroup")
	}
	// In cgroup v2, a cgroup that contains processes can't limit its children's memory, so create a sibling.
	return memoryController{path.Join(root, path.Dir(unified)), "memory.max", "memory.swap.max"}, nil
}

// newContainer creates a container without a limit.
func newContainer() (_ *container, err error) {
	defer func() {
		if err != nil {
			err = fmt.Errorf("create a cgroup with a memory limit: %w: run this command on Linux, as root or with systemd-run --user --scope", err)
		}
	}()
	memberships, err := os.ReadFile("/proc/self/cgroup")
	if err != nil {
		return nil, err
	}
	c := &container{}
	c.memoryController, err = findMemoryController(string(memberships))
	if err != nil {
		return nil, err
	}
	c.dir, err = os.MkdirTemp(c.parent, "leat-benchmark-")
	if err != nil {
		return nil, err
	}
	if _, err := os.Stat(path.Join(c.dir, c.limitFile)); err != nil {
		return nil, errors.Join(err, c.remove())
	}
	err = c.set(c.swapFile, 0)
	if err != nil && !errors.Is(err, os.ErrNotExist) { // a kernel without swap lacks the file
		return nil, errors.Join(err, c.remove())
	}
	return c, nil
}

func (c *container) set(file string, value int64) error {
	f, err := os.OpenFile(path.Join(c.dir, file), os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	_, err = f.WriteString(strconv.FormatInt(value, 10))
	return errors.Join(err, f.Close())
}

// limit sets the memory limit. If the container already uses more, the kernel shrinks its page cache.
func (c *container) limit(bytes int64) error { return c.set(c.limitFile, bytes) }

// containerFiles is the number of files that a process in a container may open.
const containerFiles = 1024

// wrap returns a command that runs the given one in the container.
func (c *container) wrap(command []string) []string {
	script := fmt.Sprintf(`echo $$ > "$0" && ulimit -n %d && exec "$@"`, containerFiles)
	return append([]string{"sh", "-c", script, path.Join(c.dir, "cgroup.procs")}, command...)
}

// remove deletes the container. Its processes must have ended.
func (c *container) remove() error { return os.Remove(c.dir) }
