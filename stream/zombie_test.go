package stream_test

import (
	"bytes"
	"fmt"
	"os"
	"strconv"
	"syscall"
	"testing"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/testenv/slow"
)

// In each round, one of two processes is suspended at one of killPoints until its session and transaction time out.
// The other process takes over its tasks, and then the first one resumes mid-operation. The committed output must
// reflect each input exactly once. LEAT_ZOMBIES sets the number of rounds, and LEAT_SEED the seed.
func TestZombiesWakeInACommit(t *testing.T) {
	t.Parallel()
	if testing.Short() {
		t.Skip("it runs processes")
	}
	if os.Getenv("LEAT_ZOMBIES") == "" {
		slow.Test(t)
	}
	c := newCluster(t)
	rounds := 2
	seed := uint64(1)
	if s := os.Getenv("LEAT_ZOMBIES"); s != "" {
		rounds, _ = strconv.Atoi(s)
	}
	if s := os.Getenv("LEAT_SEED"); s != "" {
		seed, _ = strconv.ParseUint(s, 10, 64)
	}
	k := newKilling(t, c, seed)
	settle := k.begin(t)
	var points []killPoint
	for _, p := range killPoints {
		if p.name != syncedOnly { // a process can't resume from that point
			points = append(points, p)
		}
	}
	order := k.random.Perm(len(points))
	for round := range rounds {
		i := k.random.IntN(2)
		v := k.victims[i]
		point := points[order[round%len(order)]]
		v.Step = point.name
		v.Nth = 1 + k.random.IntN(point.often)
		v.Stops = true
		k.running[i].kill()
		k.ledger.note("round %d: %s stops at %q, time %d", round, v.Instance, v.Step, v.Nth)
		k.running[i] = k.ledger.start(t, v)
		pid := k.running[i].cmd.Process.Pid
		k.poll(t, fmt.Sprintf("round %d: process %d stops at %q", round, i, v.Step), func() bool { return isStopped(t, pid) })
		k.awaitGroup(t, 1)
		k.awaitProgress(t)
		if err := syscall.Kill(pid, syscall.SIGCONT); err != nil {
			t.Fatal(err)
		}
		k.ledger.note("round %d: %s wakes up", round, v.Instance)
		k.awaitGroup(t, 2)
		k.awaitProgress(t)
	}
	settle()
	k.verify(t)
	k.verifyStores(t, "word-counts")
	t.Logf("%d zombies, %d records, %d starts of tasks", rounds, k.sent, k.ledger.runs)
}

// isStopped says whether a process is stopped, from /proc/PID/stat.
func isStopped(t *testing.T, pid int) bool {
	t.Helper()
	stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		t.Fatal(err)
	}
	after := bytes.LastIndexByte(stat, ')') // of the command's name
	return stat[after+2] == 'T'
}

// awaitProgress waits until all input written so far is processed.
func (k *killing) awaitProgress(t *testing.T) {
	t.Helper()
	ends := make(map[client.Partition]int64)
	for p := range int32(8) {
		at := client.Partition{Topic: k.in, Partition: p}
		end, err := k.client.ListOffset(t.Context(), at, client.LatestOffset)
		if err != nil {
			t.Fatal(err)
		}
		ends[at] = end
	}
	k.poll(t, "all tasks get on", func() bool {
		committed, err := k.client.CommittedOffsets(t.Context(), k.prefix+"app", nil)
		for at, end := range ends {
			if err != nil || committed[at].Offset < end {
				return false
			}
		}
		return true
	})
}
