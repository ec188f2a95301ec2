package task

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/leatlog/leat/internal/plan"
)

// A failed record is retried on its own, after all earlier records are committed. A rewind therefore repeats only
// that record.
func TestIsolatedRecordRunsAlone(t *testing.T) {
	f := newFixture(t, 1, 0)
	f.script.fail = "30"
	f.Add(0, records(0, 10, 20, 30, 40), 4, 0)
	_, err := f.Process(10)
	blamed, known := f.Blame(err)
	if !known || blamed != (Record{Source: 0, Offset: 2}) {
		t.Fatalf("%v is about %v, %v", err, blamed, known)
	}
	rewind := func(failed int) {
		t.Helper()
		if err := f.Rewind([]Output{f.out}, false); err != nil {
			t.Fatal(err)
		}
		f.Isolate(blamed, failed)
		at := f.Position(0)
		f.Add(0, records(at, []int64{10, 20, 30, 40}[at:]...), 4, 0)
		f.script.lines = nil
	}
	rewind(1)
	if n := f.process(t, 10); n != 2 || !f.AtIsolated() {
		t.Fatalf("%d records ran, at the isolated one: %v", n, f.AtIsolated())
	}
	if o := f.Offsets(); len(o) != 1 || o[0].Offset != 2 {
		t.Fatalf("to commit: %v", o)
	}
	if err := f.Committed(); err != nil {
		t.Fatal(err)
	}
	if err := f.ProcessIsolated(); err == nil {
		t.Fatal("the record did not fail again")
	}
	rewind(2)
	f.script.fail = ""
	if n := f.process(t, 10); n != 0 || !f.AtIsolated() {
		t.Fatalf("%d records ran", n)
	}
	if err := f.ProcessIsolated(); err != nil {
		t.Fatal(err)
	}
	if n := f.process(t, 10); n != 1 || f.AtIsolated() {
		t.Fatalf("%d records ran behind it", n)
	}
	if got := slices.DeleteFunc(f.script.lines, func(l string) bool { return l == "flush" }); strings.Join(got, " ") != "0:30 0:40" {
		t.Errorf("ran %q", got)
	}
}

// panicking is a processor whose methods panic.
type panicking struct{ script }

func (*panicking) Process(int, []plan.Record) (int, error) { panic("oh") }
func (*panicking) Flush() error                            { panic("oh") }
func (*panicking) Punctuate() error                        { panic("oh") }

// A panic becomes an error that asks for the offending record to be isolated, unless the task is already isolating.
func TestPanicIsAnError(t *testing.T) {
	f := newFixture(t, 1, 0)
	f.processor = new(panicking)
	for _, isolating := range []bool{false, true} {
		f.failures.isolating = isolating
		f.Add(0, records(0, 10), 1, 0)
		_, process := f.Process(1)
		for what, err := range map[string]error{"process": process, "flush": f.Prepare(), "punctuate": f.Punctuate()} {
			var panicked *plan.PanicError
			if !errors.As(err, &panicked) || errors.Is(err, plan.ErrUnattributed) == isolating || !strings.Contains(err.Error(), "isolate_test.go") {
				t.Errorf("%s, isolating %v: %v", what, isolating, err)
			}
		}
		f.sources[0].buffer.records = nil
	}
}
