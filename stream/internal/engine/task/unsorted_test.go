package task_test

import (
	"errors"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// sorting copies a topic whose values are event times, after it has added shift to them and sorted them.
func sorting(disorder time.Duration, shift int64) *topology.Topology {
	top := topology.New()
	top.From(topic("events"), topology.Disorder(disorder), topology.EventTime(func(v string) time.Time {
		at, _ := strconv.ParseInt(v, 10, 64)
		return time.UnixMilli(at + shift)
	})).To(topic("out"))
	return top
}

// halfSorted returns a world whose first task has processed the records of 10, 12 and 14, and has committed those of 20 and 18 as waiting.
func halfSorted(t *testing.T) *world {
	w := newWorld(t, sorting(5*ms, 0), rand.New(rand.NewPCG(1, 1)))
	writeTimes(w, 10, 20, 14, 12, 18)
	w.settle(0)
	if got := w.values("out"); len(got) != 3 {
		t.Fatalf("got %q, want three records", got)
	}
	return w
}

func writeTimes(w *world, times ...int) {
	for _, at := range times {
		w.write(partition{"events", 0}, plan.Record{Key: []byte("k"), Value: []byte(strconv.Itoa(at)), Timestamp: int64(at)})
	}
}

func restartWith(w *world, top *topology.Topology) *process {
	built, err := top.Build()
	check(w.t, err)
	p := w.tasks[0]
	p.sub = plan.Open(built).Of(p.id)
	w.start(p)
	return p
}

func TestBoundOfDisorderChangesWhileRecordsWait(t *testing.T) {
	for _, disorder := range []time.Duration{ms, 50 * ms} {
		w := halfSorted(t)
		restartWith(w, sorting(disorder, 0))
		writeTimes(w, 22, 21)
		w.settle(2 * idleTime)
		if got, want := w.values("out"), []string{"10", "12", "14", "18", "20", "21", "22"}; !slices.Equal(got, want) {
			t.Errorf("with a bound of %v: got %q, want %q", disorder, got, want)
		}
	}
}

// With other times, the task would take waiting records for processed ones, or the reverse.
func TestOtherEventTimeIsRefusedWhileRecordsWait(t *testing.T) {
	w := halfSorted(t)
	p := restartWith(w, sorting(5*ms, -8))
	w.fetch(p, 0, 100)
	if _, err := p.Process(100); err == nil || !strings.Contains(err.Error(), "with its previous EventTime and --until-end") {
		t.Fatalf("error %v", err)
	}
	restartWith(w, sorting(5*ms, 0))
	w.settle(2 * idleTime)
	if got, want := w.values("out"), []string{"10", "12", "14", "18", "20"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

// The record at time 20 decides the turns of the following two, and compaction removes it while one of them still waits.
func TestCompactionWhileRecordsWaitLosesNothing(t *testing.T) {
	for steps := 1; steps <= 12; steps++ {
		w := newWorld(t, sorting(3*ms, 0), rand.New(rand.NewPCG(1, 1)))
		writeTimes(w, 18, 16, 20, 15, 14)
		p := w.tasks[0]
		w.fetch(p, 0, 100)
		for range steps {
			w.run(p, 1)
		}
		w.commit(p)

		p = restartWith(w, sorting(3*ms, 0))
		compacted := slices.Delete(slices.Clone(w.log[partition{"events", 0}]), 2, 3)
		p.Add(0, compacted, 5, -1)
		p.next[0] = 5
		w.settle(2 * idleTime)
		if got, want := w.values("out"), []string{"14", "15", "16", "18"}; !slices.Equal(got, want) {
			t.Errorf("with a commit after %d steps: got %q, want %q", steps, got, want)
		}
	}
}

// unavailable is a serde that can't decode one value, as if its schema had to come from a registry that is down.
type unavailable struct {
	topology.Serde[string]
	value string
}

func (u unavailable) Decode(data []byte) (string, error) {
	if string(data) == u.value {
		return "", topology.Temporary(errors.New("the registry is down"))
	}
	return u.Serde.Decode(data)
}

func TestOutageOfASerdeWhileRecordsWait(t *testing.T) {
	for _, value := range []string{"20", "14", "18"} {
		w := halfSorted(t)
		top := topology.New()
		events := topology.NewTopic[string, string]("events", serde.String, unavailable{serde.String, value})
		top.From(events, topology.Disorder(5*ms)).To(topic("out"))
		p := restartWith(w, top)
		w.fetch(p, 0, 100)
		_, err := p.Process(100)
		record, blamed := p.Blame(err)
		if !errors.Is(err, topology.ErrTemporary) || !blamed {
			t.Fatalf("record %s: the error is %v, want a temporary one for that record", value, err)
		}

		// A worker commits everything before the record, and then waits before its next attempt.
		p = restartWith(w, top)
		p.Isolate(record, 1)
		w.settle(2 * idleTime)

		restartWith(w, sorting(5*ms, 0))
		w.settle(2 * idleTime)
		if got, want := w.values("out"), []string{"10", "12", "14", "18", "20"}; !slices.Equal(got, want) {
			t.Errorf("record %s: got %q, want %q", value, got, want)
		}
	}
}
