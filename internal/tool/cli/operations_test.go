package cli

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/slow"
)

// TestOperationsAsWritten runs the commands of docs/operations/brokers.md. It forms, grows, drains and upgrades a
// cluster, replaces nodes, and recovers the quorum. Producers write after each step, and a consumer reads all records at the end.
func TestOperationsAsWritten(t *testing.T) {
	slow.Test(t)
	t.Parallel()
	if testing.Short() {
		t.Skip("builds the program and runs it")
	}
	w := newWalk(t)

	// Form the cluster, and add a node.
	w.formCluster()
	w.run("", "leat topic create orders --partitions 6")
	w.produce()
	w.broker("leat broker --data-dir d --listen 127.0.0.1:9095 --node-id 4 --gossip 127.0.0.1:7949 --join 127.0.0.1:7946,127.0.0.1:7947 --admin 127.0.0.1:9647")
	w.ready("d")
	w.shows(`(?m)^4 +observer`, "leat cluster quorum describe")
	w.shows("orders-", "leat cluster rebalance --plan")
	w.shows("done", "leat cluster rebalance --run")
	w.produce()

	// Drain a node, and remove it.
	w.shows("replicas to copy", "leat cluster drain 2")
	w.stop(2)
	w.shows("(?s)no longer a voter.*broker 2 is unregistered", "leat cluster unregister 2")
	w.shows("node 4 is now a voter", "leat cluster quorum add 4")
	w.produce()

	// Restart each node as in an upgrade, and change the format.
	for _, n := range w.running() {
		w.stop(n.id)
		w.start(n)
		w.ready(n.name)
		w.inSync()
		w.produce()
	}
	w.shows("now uses metadata.version=27", "leat cluster features set metadata.version=27")
	w.shows(`metadata.version +27`, "leat cluster features describe")

	// Kill a node, and delete the disk of another one.
	killed := w.running()[0]
	w.kill(killed)
	w.produce()
	w.start(killed)
	w.ready(killed.name)
	w.inSync()
	wiped := w.running()[1]
	w.destroy(wiped)
	w.start(wiped)
	w.ready(wiped.name)
	w.inSync()
	w.produce()

	// Lose two of the three disks, and recover the quorum.
	nodes := w.running()
	slices.SortFunc(nodes, func(a, b *walkNode) int { return int(a.id - b.id) })
	w.destroy(nodes[1])
	w.destroy(nodes[2])
	w.stop(1)
	w.recoverQuorum("leat cluster quorum recover a")
	for _, n := range nodes {
		w.start(n)
		w.ready(n.name)
	}
	w.inSync()
	w.produce()
	w.consume()
}

// walk runs commands of the document in its own directory and on free ports.
type walk struct {
	t        *testing.T
	dir      string
	program  string
	document string
	ports    *strings.Replacer
	nodes    []*walkNode
	produced int
}

// walkNode is a `leat broker` process.
type walkNode struct {
	name, line, addr string
	id               int32 // set when it is ready
	cmd              *exec.Cmd
	said             chan string
	ended            chan struct{}
}

func newWalk(t *testing.T) *walk {
	t.Helper()
	w := &walk{t: t, dir: t.TempDir()}
	w.program = filepath.Join(w.dir, "leat")
	if out, err := exec.Command("go", "build", "-ldflags=-w", "-o", w.program, "../../..").CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	text, err := os.ReadFile("../../../docs/operations/brokers.md")
	if err != nil {
		t.Fatal(err)
	}
	w.document = strings.Join(strings.Fields(string(text)), " ")
	w.choosePorts()
	t.Cleanup(func() {
		for _, n := range w.nodes {
			if n.cmd != nil {
				_ = n.cmd.Process.Kill()
				<-n.ended
			}
		}
	})
	return w
}

// written fails the test unless the document contains the command.
func (w *walk) written(line string) {
	w.t.Helper()
	if !strings.Contains(w.document, line) {
		w.t.Errorf("docs/operations/brokers.md does not say: %s", line)
	}
}

// clusterCommands start the three nodes of the document.
var clusterCommands = []string{
	"leat broker --data-dir a --listen 127.0.0.1:9092 --node-id 1 --gossip 127.0.0.1:7946 --join 127.0.0.1:7947,127.0.0.1:7948 --bootstrap-expect 3",
	"leat broker --data-dir b --listen 127.0.0.1:9093 --node-id 2 --gossip 127.0.0.1:7947 --join 127.0.0.1:7946,127.0.0.1:7948 --bootstrap-expect 3 --admin 127.0.0.1:9645",
	"leat broker --data-dir c --listen 127.0.0.1:9094 --node-id 3 --gossip 127.0.0.1:7948 --join 127.0.0.1:7946,127.0.0.1:7947 --bootstrap-expect 3 --admin 127.0.0.1:9646",
}

// formCluster starts the three nodes of the document, and waits until they are ready.
func (w *walk) formCluster() (a, b, c *walkNode) {
	w.t.Helper()
	b = w.broker(clusterCommands[1])
	c = w.broker(clusterCommands[2])
	a = w.broker(clusterCommands[0])
	w.ready("a", "b", "c")
	return a, b, c
}

// broker starts a node with a command of the document.
func (w *walk) broker(line string) *walkNode {
	w.t.Helper()
	w.written(line)
	words := strings.Fields(w.ports.Replace(line))
	n := &walkNode{line: strings.Join(words, " "), name: words[3], addr: words[5]}
	if !strings.Contains(line, "--admin") {
		n.line += " --admin 127.0.0.1:0"
	}
	w.nodes = append(w.nodes, n)
	w.start(n)
	return n
}

func (w *walk) start(n *walkNode) {
	w.t.Helper()
	n.cmd = exec.Command(w.program, strings.Fields(n.line)[1:]...)
	n.cmd.Dir = w.dir
	n.cmd.SysProcAttr = noOrphans()
	out, err := n.cmd.StdoutPipe()
	if err != nil {
		w.t.Fatal(err)
	}
	n.said = make(chan string, 1)
	n.ended = make(chan struct{})
	if err := n.cmd.Start(); err != nil {
		w.t.Fatal(err)
	}
	go func(cmd *exec.Cmd, said chan<- string, ended chan<- struct{}) {
		for lines := bufio.NewScanner(out); lines.Scan(); {
			select {
			case said <- lines.Text():
			default:
			}
		}
		_ = cmd.Wait()
		close(ended)
	}(n.cmd, n.said, n.ended)
}

// ready waits until nodes print that they are ready.
func (w *walk) ready(names ...string) {
	w.t.Helper()
	for _, n := range w.nodes {
		if !slices.Contains(names, n.name) {
			continue
		}
		select {
		case line := <-n.said:
			if _, err := fmt.Sscanf(line, "leat broker ready: node %d,", &n.id); err != nil {
				w.t.Fatalf("%s said %q", n.line, line)
			}
		case <-n.ended:
			w.t.Fatalf("%s ended", n.line)
		case <-time.After(await.Timeout):
			w.t.Fatalf("%s is not ready after a minute", n.line)
		}
	}
}

// running returns the running nodes in the order of their first start.
func (w *walk) running() []*walkNode {
	var list []*walkNode
	for _, n := range w.nodes {
		if n.cmd != nil {
			list = append(list, n)
		}
	}
	return list
}

func (w *walk) kill(n *walkNode) {
	_ = n.cmd.Process.Kill()
	<-n.ended
	n.cmd = nil
}

// stop stops a node, which must succeed.
func (w *walk) stop(id int32) {
	w.t.Helper()
	n := w.nodes[slices.IndexFunc(w.nodes, func(n *walkNode) bool { return n.id == id })]
	if err := n.cmd.Process.Signal(syscall.SIGTERM); err != nil {
		w.t.Fatal(err)
	}
	<-n.ended
	if n.cmd.ProcessState.ExitCode() != 0 {
		w.t.Errorf("%s ended with %v", n.line, n.cmd.ProcessState)
	}
	n.cmd = nil
}

// run runs a command against a running node and returns its output.
func (w *walk) run(input, line string) string {
	w.t.Helper()
	out, err := w.try(input, line)
	if err != nil {
		w.t.Fatalf("%s: %v\n%s", line, err, out)
	}
	return string(out)
}

func (w *walk) try(input, line string) ([]byte, error) {
	running := w.running()
	return w.ask(running[len(running)-1], input, line)
}

// ask runs a command against a node.
func (w *walk) ask(n *walkNode, input, line string) ([]byte, error) {
	ctx, cancel := context.WithTimeout(w.t.Context(), 2*time.Minute)
	defer cancel()
	args := append(strings.Fields(line)[1:], "--bootstrap", n.addr, "--timeout", "60s")
	c := exec.CommandContext(ctx, w.program, args...)
	c.Dir = w.dir
	c.Stdin = strings.NewReader(input)
	return c.CombinedOutput()
}

// shows runs a command of the document until its output matches. Commands that change something must match at
// once.
func (w *walk) shows(want, line string) {
	w.t.Helper()
	w.written(line)
	pattern := regexp.MustCompile(want)
	var out string
	for deadline := time.Now().Add(await.Timeout); ; time.Sleep(100 * time.Millisecond) {
		out = w.run("", line)
		if pattern.MatchString(out) {
			return
		}
		if !strings.HasSuffix(line, "describe") || time.Now().After(deadline) {
			w.t.Fatalf("%s: want %q in\n%s", line, want, out)
		}
	}
}

// produce writes some records.
func (w *walk) produce() {
	w.t.Helper()
	var lines strings.Builder
	for range 50 {
		fmt.Fprintln(&lines, w.produced)
		w.produced++
	}
	w.run(lines.String(), "leat produce orders")
}

// consume reads all records.
func (w *walk) consume() {
	w.t.Helper()
	seen := map[string]int{}
	for line := range strings.Lines(w.run("", "leat consume orders --until-end")) {
		seen[strings.TrimSpace(line)]++
	}
	for n := range w.produced {
		if seen[fmt.Sprint(n)] != 1 {
			w.t.Errorf("record %d of %d was read %d times", n, w.produced, seen[fmt.Sprint(n)])
		}
	}
}

// inSync waits until all replicas of all partitions are in sync.
func (w *walk) inSync() {
	w.t.Helper()
	waitUntil(w.t, "all replicas in sync", func() bool {
		var topic struct {
			Partitions []struct{ Replicas, ISR []int32 }
		}
		out, err := w.try("", "leat topic describe orders --json")
		if err != nil || json.Unmarshal(out, &topic) != nil {
			return false // the leader has just stopped
		}
		for _, p := range topic.Partitions {
			if len(p.ISR) != 3 || len(p.Replicas) != 3 {
				return false
			}
		}
		return len(topic.Partitions) == 6
	})
}
