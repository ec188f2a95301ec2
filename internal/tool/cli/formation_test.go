package cli

import (
	"fmt"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/testenv/slow"
)

// TestThreeCommandsFormACluster starts the three commands of docs/operations/brokers.md on empty directories, in random
// order and with random pauses. Each time they must form one cluster with three voters. The test logs the time from the
// last start until all three are ready.
func TestThreeCommandsFormACluster(t *testing.T) {
	t.Parallel()
	if testing.Short() {
		t.Skip("builds the program and runs it")
	}
	slow.Test(t)
	const rounds = 3
	w := newWalk(t)
	var took []time.Duration
	for seed := uint64(1); seed <= rounds; seed++ {
		random := rand.New(rand.NewPCG(seed, 0))
		w.again()
		var last time.Time
		order := random.Perm(len(clusterCommands))
		for _, n := range order {
			time.Sleep(time.Duration(random.IntN(4)*random.IntN(200)) * time.Millisecond) // the pause is part of the test
			last = time.Now()
			w.broker(clusterCommands[n])
		}
		w.ready("a", "b", "c")
		took = append(took, time.Since(last))
		if err := w.oneQuorum(); err != nil {
			t.Fatalf("seed %d, order %v: %v", seed, order, err)
		}
	}
	slices.Sort(took)
	t.Logf("%d of %d formed one cluster: median %v, most %v after the last start", len(took), rounds, took[len(took)/2], took[len(took)-1])
}

// oneQuorum returns an error unless all nodes report the same three voters and a leader.
func (w *walk) oneQuorum() error {
	row := regexp.MustCompile(`(?m)^(\d+) +(leader|voter|observer) +(\S+)`)
	var first []string
	for _, n := range w.nodes {
		var seen []string
		out, err := w.ask(n, "", "leat cluster quorum describe")
		for _, r := range row.FindAllStringSubmatch(string(out), -1) {
			seen = append(seen, r[1]+" "+r[3]) // the leader can change
		}
		if err != nil || len(seen) != 3 || strings.Contains(string(out), "observer") || strings.Count(string(out), " leader ") != 1 {
			return fmt.Errorf("node %d sees: %v\n%s", n.id, err, out)
		}
		if first == nil {
			first = seen
		}
		if !slices.Equal(first, seen) {
			return fmt.Errorf("one node sees %q, another %q", first, seen)
		}
	}
	return nil
}

// again kills all nodes, and continues with an empty directory and other ports.
func (w *walk) again() {
	for _, n := range w.running() {
		w.kill(n)
	}
	w.nodes = nil
	w.dir = w.t.TempDir()
	w.choosePorts()
}

// choosePorts replaces the ports of the document with free ones.
func (w *walk) choosePorts() {
	var ports []string
	for _, port := range regexp.MustCompile(`127\.0\.0\.1:(9092|9093|9094|9095|794\d|964\d)\b`).FindAllString(w.document, -1) {
		if !slices.Contains(ports, port) {
			ports = append(ports, port, brokertest.FreeAddress(w.t))
		}
	}
	w.ports = strings.NewReplacer(ports...)
}
