package file

import (
	"bufio"
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/procs"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/program"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

var copied = topology.NewTopic("copied", serde.String, serde.String)

// TestMain turns the test binary into an app if newApp has started it.
func TestMain(m *testing.M) {
	t := topology.New()
	switch pattern := os.Getenv("LEAT_CHILD_PATTERN"); filepath.Ext(pattern) {
	case ".log", ".log*":
		t.FromSource("lines", Lines(pattern, Follow())).To(copied)
		program.Main("copy", t, program.Print(copied))
	case ".seconds":
		counts := topology.NewTopic("counts", serde.String, serde.Int64)
		at := topology.EventTime(func(s sale) time.Time { return time.Unix(int64(s.Amount), 0) })
		t.FromSource("sales", JSON[sale](pattern).KeyBy(func(sale) string { return "all" }), at).GroupByKey().
			Window(topology.Tumbling(time.Minute).Grace(0)).Count("counts", topology.OnWindowClose()).DropWindow().To(counts)
		program.Main("windows", t, program.Print(counts))
	case ".jsonl":
		counts := topology.NewTopic("counts", serde.String, serde.Int64, topology.Compacted())
		t.FromSource("sales", JSON[sale](pattern).KeyBy(func(sale) string { return "all" })).GroupByKey().Count("counts").To(counts)
		program.Main("load", t, program.Print(counts), program.Configure(func(c *stream.Config) { c.MemoryBytes = loadBudget }))
	}
	m.Run()
}

// newApp returns a process with its own broker.
func newApp(t testing.TB, pattern, broker string) *procs.Process {
	data := t.TempDir()
	app := &procs.Process{Name: "app", Log: filepath.Join(t.TempDir(), "output"), Command: func() *exec.Cmd {
		cmd := exec.Command(os.Args[0], "--data-dir", data, "--listen", broker, "--http", "", "--console", "")
		cmd.Env = append(os.Environ(), "LEAT_CHILD_PATTERN="+pattern, "KAFKA_BOOTSTRAP_SERVERS=")
		return cmd
	}}
	t.Cleanup(app.Kill)
	return app
}

func readText(t testing.TB, path string) string {
	text, err := os.ReadFile(path)
	must(t, err)
	return string(text)
}

// rotatingLog writes numbered lines, and rotates its file as logrotate would.
type rotatingLog struct {
	t     *testing.T
	path  string
	lines int
	// suffixes has ".gz" or "" for each rotated file, newest first.
	suffixes []string
}

// add writes text in two pieces, so that a reader can find half of it.
func (l *rotatingLog) add(path, text string) {
	cut := rand.N(len(text) + 1)
	appendTo(l.t, path, text[:cut])
	time.Sleep(rand.N(10 * time.Millisecond))
	appendTo(l.t, path, text[cut:])
}

func (l *rotatingLog) write(path string) {
	var text strings.Builder
	for range 1 + rand.N(200) {
		fmt.Fprintf(&text, "line-%d\n", l.lines)
		l.lines++
	}
	l.add(path, text.String())
}

func (l *rotatingLog) rotate() {
	for i := len(l.suffixes); i > 0; i-- {
		must(l.t, os.Rename(fmt.Sprint(l.path, ".", i, l.suffixes[i-1]), fmt.Sprint(l.path, ".", i+1, l.suffixes[i-1])))
	}
	first := l.path + ".1"
	if rand.N(2) == 0 {
		must(l.t, os.Rename(l.path, first))
		l.write(first) // the writer hasn't reopened its file yet
	} else {
		l.add(first, readText(l.t, l.path))
		must(l.t, os.Truncate(l.path, 0))
	}
	l.suffixes = append([]string{""}, l.suffixes...)
	if rand.N(2) == 0 {
		l.add(first+".gz", gzipped(readText(l.t, first)))
		must(l.t, os.Remove(first))
		l.suffixes[0] = ".gz"
	}
}

// churn keeps writing for a few rotations.
func (l *rotatingLog) churn() {
	for range 1 + rand.N(4) {
		for range 1 + rand.N(20) {
			l.write(l.path)
		}
		l.rotate()
	}
}

// Each kill takes down the app and its broker. Files are rotated both while they run and while they are down.
func TestEachLineOnceAfterKillsAndRotations(t *testing.T) {
	slow.Test(t)
	kills, err := strconv.Atoi(cmp.Or(os.Getenv("LEAT_KILLS"), "5"))
	must(t, err)
	log := &rotatingLog{t: t, path: filepath.Join(t.TempDir(), "app.log")}
	broker := brokertest.FreeAddress(t)
	app := newApp(t, log.path, broker)
	restart := func() {
		log.churn()
		log.write(log.path)
		must(t, os.WriteFile(app.Log, nil, 0o600))
		must(t, app.Start())
		await.True(t, "the app prints the last line", func() bool {
			output := readText(t, app.Log)
			if app.Died() || strings.Contains(output, "a source has stopped") {
				t.Fatal(app.LastWords())
			}
			return strings.Contains(output, fmt.Sprintf("line-%d\n", log.lines-1))
		})
	}
	for range kills {
		restart()
		log.churn()
		app.Kill()
	}
	restart()

	ctx, cancel := context.WithTimeout(t.Context(), await.Timeout)
	defer cancel()
	seen := map[string]int{}
	for r, err := range stream.Read(ctx, stream.Config{Bootstrap: []string{broker}}, copied, stream.UntilEnd()) {
		must(t, err)
		seen[r.Value]++
	}
	for i := range log.lines {
		if times := seen[fmt.Sprint("line-", i)]; times != 1 || len(seen) > log.lines {
			t.Fatalf("line %d arrived %d times, among %d different lines instead of %d", i, times, len(seen), log.lines)
		}
	}
	t.Logf("%d lines, %d rotations, %d kills", log.lines, len(log.suffixes), kills)
}

func TestWindowsCountTheBacklogOfEveryFile(t *testing.T) {
	slow.Test(t)
	dir := t.TempDir()
	var text strings.Builder
	for second := range 5*60 + 1 {
		fmt.Fprintf(&text, `{"amount":%d}`+"\n", 60+second)
	}
	for _, name := range []string{"a.seconds", "b.seconds", "c.seconds"} {
		appendTo(t, filepath.Join(dir, name), text.String())
	}
	app := newApp(t, filepath.Join(dir, "*.seconds"), "127.0.0.1:0")
	must(t, app.Start())
	<-app.Ended()
	if output := readText(t, app.Log); strings.Count(output, "all 180\n") != 5 {
		t.Fatalf("want five windows with 180 records each, got:\n%s", output)
	}
}

const loadBudget = 256 << 20

// The measured process includes the broker.
func BenchmarkLoadOneGigabyte(b *testing.B) {
	path := filepath.Join(b.TempDir(), "sales.jsonl")
	f, err := os.Create(path)
	must(b, err)
	const lines, lineBytes = 5_000_000, 200
	w := bufio.NewWriter(f)
	random := rand.NewChaCha8([32]byte{})
	product := make([]byte, 84)
	for i := range lines {
		random.Read(product)
		fmt.Fprintf(w, `{"amount":%7d,"product":"%x"}`+"\n", i, product)
	}
	must(b, cmp.Or(w.Flush(), f.Close()))
	b.SetBytes(lines * lineBytes)
	for b.Loop() {
		app := newApp(b, path, "127.0.0.1:0")
		must(b, app.Start())
		<-app.Ended()
		peak := app.State().SysUsage().(*syscall.Rusage).Maxrss << 10
		b.ReportMetric(float64(peak>>20), "peak-MiB")
		b.ReportMetric((app.State().UserTime() + app.State().SystemTime()).Seconds(), "cpu-s")
		if output := readText(b, app.Log); peak > loadBudget || !strings.Contains(output, fmt.Sprintln("all", lines)) {
			b.Fatalf("the app used %d MiB, and printed:\n%s", peak>>20, output)
		}
	}
}
