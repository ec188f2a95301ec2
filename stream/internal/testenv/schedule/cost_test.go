package schedule

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream/internal/engine/task"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// The formula in docs/operations/sizing.md has no term for processes in the commits and in the log. Real processes confirm that up to eight.
func TestCostOfARecordWithAHundredProcesses(t *testing.T) {
	slow.Extra(t)
	top := topology.New()
	in := top.From(topology.NewTopic("in", serde.String, serde.String))
	in.GroupBy("by-value", strings.ToUpper).Window(topology.Tumbling(time.Hour)).Count("counts")
	built, err := top.Build()
	if err != nil {
		t.Fatal(err)
	}
	const records = 10
	for _, size := range []struct{ partitions, processes int }{{4, 1}, {256, 4}, {256, 100}} {
		w, err := NewWorld(plan.Open(built), map[string]int32{"in": int32(size.partitions)}, 1, Options{Calm: true})
		if err != nil {
			t.Fatal(err)
		}
		w.sparing = task.DefaultSparing
		w.startApp(w.apps[0], size.processes, size.processes, w.random.Perm(2*size.partitions))
		for _, p := range w.processes[1:] {
			p.follows = true
		}
		send := func(n int) {
			w.Write("in", int32(n%size.partitions), plan.Record{Timestamp: int64(n), Value: fmt.Append(nil, n)})
		}
		for n := range size.partitions { // each task has a confirmed time
			send(n)
			send(n)
		}
		w.Settle(0)
		logged := func() (n int) {
			for _, partitions := range w.Topics {
				for _, records := range partitions {
					n += len(records)
				}
			}
			return n
		}
		commits, before := w.commits, logged()
		for n := range records {
			send(size.partitions + n)
			w.Settle(0)
		}
		// A record has a commit in each sub-topology. It is in the input and the repartition topic, and changes its count and the time of its store.
		commits, written := w.commits-commits, logged()-before
		w.Close()
		if w.err != nil || commits != 2*records || written != 4*records {
			t.Errorf("%+v: %d records have caused %d commits and %d records in the log, error %v", size, records, commits, written, w.err)
		}
	}
}
