package topology_test

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/topology"
)

type textStream = topology.Stream[string, string]

// waitingTask is a context that collects the calls.
type waitingTask struct {
	plan.Context
	calls []plan.Call
}

func (w *waitingTask) Calling(int64)     {}
func (w *waitingTask) Start(c plan.Call) { w.calls = append(w.calls, c) }
func (w *waitingTask) Block(bool)        {}
func (w *waitingTask) AwaitClock(int64)  {}
func (w *waitingTask) WakeAt(int64)      {}

func (w *waitingTask) finishCalls() error {
	for i := 0; i < len(w.calls); i++ {
		if err := w.calls[i].Finish(w.calls[i].Run(context.Background())); err != nil {
			return err
		}
	}
	w.calls = w.calls[:0]
	return nil
}

func echoCall(_ context.Context, r *topology.Record[string, string]) (string, error) {
	return r.Value, nil
}

func keepFirst(a, _ string) string { return a }

func TestWaitingRecordsLeaveTheStore(t *testing.T) {
	top := topology.New()
	top.From(in).MapValuesAsync("calls", echoCall, topology.OnError(topology.Skip()))
	part := &content(t, top).SubTopologies[0]
	store := newFakeStore()
	d := &driver{t: t, rowLimit: 5000}
	task := &fakeTask{d: d, part: part, stores: map[string]*fakeStore{"calls": store}}
	w := &waitingTask{Context: task}
	var err error
	task.processor, err = part.New(w)
	if err != nil {
		t.Fatal(err)
	}
	d.tasks = append(d.tasks, task)
	d.send("in", rec("a", "1", 1), rec("a", strings.Repeat("x", 5000), 2))
	d.expect("dropped by calls: error: the record has 5060 bytes, but the changelog accepts 5000: make it smaller before this operator")
	for commit, want := range []int{1, 0} { // waiting, deleted
		d.commit()
		if len(store.keys) != want {
			t.Errorf("%d rows after commit %d, want %d", len(store.keys), commit, want)
		}
		if err := w.finishCalls(); err != nil {
			t.Fatal(err)
		}
	}
}

func TestDistinctKeysExpire(t *testing.T) {
	top := topology.New()
	top.From(in).Distinct("seen", 10*ms)
	d := newDriver(t, top)
	for i, key := range []string{"a", "b", "c", "d"} { // keys expire up to the time of the last record but one
		d.send("in", rec(key, "1", int64(10*i)))
		d.commit()
	}
	if got, want := d.tasks[0].stores["seen"].rows(), []string{"10/b", "20/c", "30/d"}; !slices.Equal(got, want) {
		t.Errorf("rows %q, want %q", got, want)
	}
}

func TestMistakesOfWaitingOperators(t *testing.T) {
	top := topology.New()
	s, foreign := top.From(in), topology.New().From(in)
	s.Distinct("seen", 0)
	s.JoinTableWithin[string, string]("waiting", foreign.ToTable("rows"), -time.Second, nil)
	s.MapValuesAsync[string]("calls", nil, topology.Concurrency(0), topology.CallTimeout(30))
	s.ProcessPair(foreign, topology.PairProcessor[string, string, string]{})
	ignore := func(*topology.ProcessorContext, *topology.Record[string, string]) error { return nil }
	s.ProcessPair(s.SelectKey(strings.ToLower), topology.PairProcessor[string, string, string]{First: ignore, Second: ignore})
	s.SelectKey(strings.ToUpper).MapValuesAsync("any-partition", echoCall).Distinct("scattered", time.Hour)
	_, err := top.Build()
	golden(t, "mistakes-waiting.txt", err.Error()+"\n")
}
