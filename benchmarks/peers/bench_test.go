package peers

import (
	"context"
	"errors"
	"log"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/slow"
)

// TestMain lets the test binary serve as the child processes.
func TestMain(m *testing.M) {
	if len(os.Args) < 2 || os.Args[1] != "peers" {
		m.Run()
	} else if err := Main(os.Args[2:]); err != nil {
		log.Fatal(err)
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func smallBench(t *testing.T) *bench {
	b, err := newBench(options{
		wanted: []string{"leat", "goka"}, time: 30 * time.Millisecond, timeout: await.Timeout, patience: await.Timeout,
		keys: 400, batchRecords: 10, parent: t.TempDir(), out: t.TempDir(),
		syncDisks: func() {}, // it would wait for the files of other tests
	}, t.Output())
	must(t, err)
	t.Cleanup(b.close)
	return b
}

func TestWorkloadsRunWithLeat(t *testing.T) {
	slow.Test(t)
	b := smallBench(t)
	b.wanted = []string{"leat"}
	names := []string{"stream-windows", "aggregate-whole", "aggregate-mapped", "stream-sessions", "stream-join", "stream-latency", "large-state", "rollup", "rollup-otlp", "rollup-pass", "produce-sync-16k-4", "commands-hot", "replicated-commands-1"}
	must(t, b.compare(t.Context(), slices.DeleteFunc(slices.Clone(workloads), func(w workload) bool { return !slices.Contains(names, w.name) })))
	for _, name := range append(names, "state-load", "state-update", "state-restore") {
		if found := b.results.of(name); name != "large-state" && (len(found) == 0 || found[0].Value <= 0) {
			t.Errorf("%s has the results %+v", name, found)
		}
	}
}

func TestFailingSystemDoesNotStopOthers(t *testing.T) {
	b := smallBench(t)
	w := workload{"stream-filter", func(ctx context.Context, t *trial) error {
		if t.system == goka {
			return errors.New("broken")
		}
		return backlog(filterJob)(ctx, t)
	}, []string{goka, flink, leat}}
	if err := b.compare(t.Context(), []workload{w}); err == nil {
		t.Error("the run has succeeded")
	}
	if r := b.results; len(r) != 2 || r[0].Error != "broken" || r[1].Error != "" || r[1].Value <= 0 {
		t.Errorf("got %+v, want an error of goka, nothing of Flink, and a result of Leat", r)
	}
}

func TestDuplicateOutputIsDetected(t *testing.T) {
	err := smallBench(t).try(t.Context(), attempt{system: leat, workload: workload{name: "stream-filter", run: func(ctx context.Context, trial *trial) error {
		j, err := trial.startJob(ctx, filterJob)
		must(t, err)
		inputs := j.inputs(j.next(1))
		_, err = j.process(ctx, inputs)
		must(t, err)

		must(t, j.feed(ctx, nil, inputs)) // the checker does not expect these again
		return retry(ctx, func() error {
			if _, err := j.await(ctx, 0, func(int64) {}); !errors.Is(err, errWrongOutput) {
				return errors.Join(errors.New("the wrong output was not detected"), err)
			}
			return nil
		}, j.engine)
	}}})
	must(t, err)
}

func TestSampleOfACompilingJVMIsRefused(t *testing.T) {
	b := smallBench(t)
	b.wanted = []string{"kafka"}
	compiling := func(row string, percents ...float64) workload {
		return workload{row, func(ctx context.Context, t *trial) error {
			return t.warmAndRecord(ctx, nil, func(context.Context, time.Duration) (s sample, _ error) {
				s = sample{Value: 100 - percents[0], JIT: percents[0]}
				percents = percents[1:]
				return s, nil
			})
		}, []string{kafkaStreams}}
	}
	if err := b.compare(t.Context(), []workload{compiling("stream-filter", 30, 20, 14), compiling("stream-join", 14, 1)}); err == nil {
		t.Error("the run has succeeded")
	}
	if r := b.results; len(r) != 2 || r[0].Value != 0 || !strings.Contains(r[0].Error, "still compiling") || r[1].Value != 99 {
		t.Errorf("got %+v, want a refusal, and the second sample of the JVM that has become warm", r)
	}
}
