package peers

import (
	"testing"
	"time"

	"github.com/leatlog/leat/internal/testenv/slow"
)

func TestFindMemoryController(t *testing.T) {
	for memberships, want := range map[string]memoryController{
		"4:memory:/a/b\n1:cpu,cpuacct:/\n0::/\n": {"/sys/fs/cgroup/memory/a/b", "memory.limit_in_bytes", "memory.swappiness"},
		"0::/user.slice/run.scope\n":             {"/sys/fs/cgroup/user.slice", "memory.max", "memory.swap.max"},
		"0::/\n":                                 {"/sys/fs/cgroup", "memory.max", "memory.swap.max"},
		"1:cpu:/\n":                              {},
	} {
		got, err := findMemoryController(memberships)
		if got != want || (err != nil) != (want == memoryController{}) {
			t.Errorf("%q: got %+v and the error %v, want %+v", memberships, got, err, want)
		}
	}
}

// The growth workload is left out, because it runs until gigabytes have been merged.
func TestLargeWorkloadsRunWithLeat(t *testing.T) {
	slow.Test(t)
	c, err := newContainer()
	if err != nil {
		t.Skip(err)
	}
	must(t, c.remove())
	b := smallBench(t)
	b.samples = 1
	b.settle = time.Millisecond
	must(t, b.compareLarge(t.Context(), largeWorkloads[:3]))
	for _, name := range []string{"updates-rate", "restore", "join-rate", "join-size", "unpaid-load", "unpaid-emit"} {
		if found := b.results.of(name); len(found) != 1 || found[0].Value <= 0 {
			t.Errorf("%s has the results %+v", name, found)
		}
	}
}
