package peers

import (
	"context"
	"errors"
	"log"
	"os"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/testenv/await"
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

// TestSmallComparison also shows that a missing or failing system does not stop the others, and that wrong output is
// detected.
func TestSmallComparison(t *testing.T) {
	b, err := newBench(options{Rounds: 1, Time: time.Millisecond, Keys: 100, InFlight: 1, parent: t.TempDir(), timeout: await.Timeout}, t.Output())
	must(t, err)
	defer b.close()
	b.syncDisks = func() {} // it would wait for the files of other tests

	var check func(context.Context) error
	w := workload{others: []string{kafka, diskLimit, nullLimit}, prepare: func(ctx context.Context, b *bench, t *trial) error {
		switch t.System {
		case leat:
			defer func() { check = t.check }()
			return backlog{job: filterJob}.prepare(ctx, b, t)
		case nullLimit:
			return produce{size: 1 << 10, producers: 2}.prepare(ctx, b, t)
		}
		return errors.New("no disk")
	}}
	all := b.run(t.Context(), w, 0)
	if len(all) != 3 {
		t.Fatalf("got %d series, want all but Kafka", len(all))
	}
	for _, s := range all {
		if works := s.System != diskLimit; works != (s.Error == "") || works != (median(s.values(sample.value)) > 0) {
			t.Fatalf("unexpected result %+v", s)
		}
	}

	out := &topic{b.jobBroker, leat + "-out", partitions}
	must(t, out.write(t.Context(), nil, b.data.allKeys(), func(block) int64 { return time.Now().UnixMilli() }))
	if err := check(t.Context()); !errors.Is(err, errWrongOutput) {
		t.Errorf("after additional output: got %v, want %v", err, errWrongOutput)
	}
}
