package pool

import (
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream/internal/testenv/appsim"
)

// These seeds make the test workers fake a result instead of simulating a cluster.
const (
	quiet   = 100 // up to 199: nothing happens
	waiting = 200 // ends when the seed after it did
	violent = 300 // has a violation
	panicky = 400
	endless = 500
	lengthy = 600 // reports progress for longer than testPatience
)

// clusters is the pool, of which this program is the worker, too.
var clusters *Pool

func TestMain(m *testing.M) {
	clusters = New(fake)
	os.Exit(m.Run())
}

// fake simulates a cluster for small seeds. For other seeds, the result holds the worker's process ID.
func fake(j Job, progress func()) appsim.Result {
	r := appsim.Result{Seed: j.Seed, Events: os.Getpid()}
	done := func(seed uint64) string { return filepath.Join(os.Getenv("LEAT_CHILD_DIR"), fmt.Sprint(seed)) }
	switch {
	case j.Seed < quiet:
		return appsim.Run(appsim.Config{Seed: j.Seed, Duration: j.Duration})
	case j.Seed == waiting:
		for _, err := os.Stat(done(waiting + 1)); err != nil; _, err = os.Stat(done(waiting + 1)) {
			time.Sleep(time.Millisecond)
		}
	case j.Seed == waiting+1:
		if err := os.WriteFile(done(j.Seed), nil, 0o600); err != nil {
			panic(err)
		}
	case j.Seed == violent:
		r.Violations = []string{"I1: lost"}
	case j.Seed == panicky:
		panic("of all things")
	case j.Seed == lengthy:
		for begin := time.Now(); time.Since(begin) < testPatience*3/2; time.Sleep(10 * time.Millisecond) {
			progress()
		}
	case j.Seed == endless:
		for {
			time.Sleep(time.Hour)
		}
	}
	fmt.Println("what a cluster prints is no result")
	return r
}

// each puts every seed in a series of its own, so that any worker can run it.
func each(seeds ...uint64) iter.Seq[[]Job] {
	return func(yield func([]Job) bool) {
		for _, seed := range seeds {
			if !yield([]Job{{Seed: seed}}) {
				return
			}
		}
	}
}

func TestResultsComeInOrder(t *testing.T) {
	t.Setenv("LEAT_CHILD_DIR", t.TempDir())
	want := []uint64{101, waiting, waiting + 1, 102, 103}
	var got []uint64
	processes := map[int]bool{}
	for results := range clusters.Run(2, each(want...)) {
		got = append(got, results[0].Seed)
		processes[results[0].Events] = true
	}
	if !slices.Equal(got, want) {
		t.Errorf("results of %v, want %v", got, want)
	}
	if len(processes) != 2 || processes[os.Getpid()] {
		t.Errorf("ran in the processes %v, this one is %d", processes, os.Getpid())
	}
}

// TestSeriesEndsWithItsViolation holds for workers and for this process.
func TestSeriesEndsWithItsViolation(t *testing.T) {
	series := [][]Job{{{Seed: 101}, {Seed: violent}, {Seed: 102}}, {{Seed: 103}, {Seed: 104}}}
	for workers := range 3 {
		var got []uint64
		for results := range clusters.Run(workers, slices.Values(series)) {
			for _, r := range results {
				got = append(got, r.Seed)
				if (r.Events == os.Getpid()) != (workers == 0) || r.Events != results[0].Events {
					t.Errorf("with %d workers seed %d ran in process %d", workers, r.Seed, r.Events)
				}
			}
		}
		if want := []uint64{101, violent, 103, 104}; !slices.Equal(got, want) {
			t.Errorf("with %d workers: results of %v, want %v", workers, got, want)
		}
	}
}

// TestDeadWorkerIsReportedWithItsSeed has another process go on after one died.
func TestDeadWorkerIsReportedWithItsSeed(t *testing.T) {
	var seeds []uint64
	for results := range clusters.Run(1, each(101, panicky, 102)) {
		r := &results[0]
		seeds = append(seeds, r.Job.Seed)
		if (r.Err != nil) != (r.Job.Seed == panicky) {
			t.Errorf("seed %d: %v", r.Job.Seed, r.Err)
		}
		if r.Err != nil && (!strings.Contains(r.Err.Error(), "seed 400") || !strings.Contains(r.Err.Error(), "of all things")) {
			t.Errorf("the error does not say what happened: %v", r.Err)
		}
	}
	if want := []uint64{101, panicky, 102}; !slices.Equal(seeds, want) {
		t.Errorf("results of %v, want %v", seeds, want)
	}
}

// A hanging cluster is stopped and reported with a goroutine dump.
func TestHangingClusterIsReported(t *testing.T) {
	impatient := *clusters
	var err error
	// On a busy machine the patience can end while the process is still starting.
	for impatient.Patience = 200 * time.Millisecond; impatient.Patience < 3*testPatience; impatient.Patience *= 5 {
		for results := range impatient.Run(1, each(endless)) {
			if err = results[0].Err; err != nil && strings.Contains(err.Error(), "seed 500") && strings.Contains(err.Error(), "pool.fake") {
				return
			}
		}
	}
	t.Errorf("the error does not say what hangs: %.300v", err)
}

// testPatience is long enough to start a process on a busy machine.
const testPatience = 10 * time.Second

func TestSlowClusterIsNotTakenForHanging(t *testing.T) {
	slow.Test(t)
	impatient := *clusters
	impatient.Patience = testPatience
	for results := range impatient.Run(1, each(lengthy)) {
		if err := results[0].Err; err != nil {
			t.Errorf("a cluster that made progress was stopped: %.300v", err)
		}
	}
}

// TestLeavingTheLoopStopsTheWorkers breaks out of the loop while a worker is running an endless job.
func TestLeavingTheLoopStopsTheWorkers(t *testing.T) {
	process := 0
	for results := range clusters.Run(2, each(101, endless, endless)) {
		process = results[0].Events
		break
	}
	if p, err := os.FindProcess(process); err == nil && !errors.Is(p.Signal(syscall.Signal(0)), os.ErrProcessDone) {
		t.Errorf("process %d is still there", process)
	}
}

// TestResultsArriveWhole compares the result of a worker with one that was never sent.
func TestResultsArriveWhole(t *testing.T) {
	slow.Extra(t)
	jobs := func(yield func([]Job) bool) {
		yield([]Job{{Seed: 1, Duration: slow.Size(5*time.Second, 20*time.Second)}})
	}
	text := func(workers int) string {
		var total appsim.Stats
		for results := range clusters.Run(workers, jobs) {
			if results[0].Err != nil || results[0].Simulated == 0 {
				t.Fatalf("%v", results[0])
			}
			total.Add(&results[0].Stats)
			total.Add(&results[0].Stats)
			encoded, err := json.Marshal(results[0].Result)
			if err != nil {
				t.Fatal(err)
			}
			return string(encoded) + "\n" + total.String()
		}
		t.Fatal("no result")
		return ""
	}
	if here, there := text(0), text(1); here != there {
		t.Errorf("run here:\n%s\nrun by a worker:\n%s", here, there)
	}
}
