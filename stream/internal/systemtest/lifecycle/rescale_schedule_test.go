package lifecycle_test

import (
	"slices"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream/internal/engine/checkpoint"
	"github.com/leatlog/leat/topology"
)

// The app first runs without any input. The schedules are the only entries in its checkpoints' Task.Closed.
func TestRescaleKeepsTheScheduleOfEvery(t *testing.T) {
	slow.Extra(t)
	r := newRescaleRig(t)
	nothing := func(*topology.ProcessorContext, time.Time) error { return nil }
	r.build(func(events, _ func() *text) *text {
		in := events()
		in.Process(topology.Processor[string, string]{
			Punctuations: []topology.Punctuation{topology.Every(24*time.Hour, nothing, topology.WallClock(0))},
			Process:      func(*topology.ProcessorContext, *record) error { return nil },
		})
		return in.GroupByKey().Reduce("all", join).Stream()
	})
	scheduleOf := func(task int32) checkpoint.ClosedWindows {
		return r.committed()[client.Partition{Topic: r.prefix + "events", Partition: task}].Checkpoint.Task.Closed
	}
	_, stop := r.start()
	var first []checkpoint.ClosedWindows
	for task := range int32(before) {
		await.True(t, "the task has committed its schedule", func() bool { return len(scheduleOf(task)) == 1 })
		first = append(first, scheduleOf(task))
	}
	stop()

	r.grow(after, "events")
	r.write(round("events", "a", 10, after)...)
	r.rescale(after)
	r.runInput(0)
	for task := range int32(after) {
		if got, want := scheduleOf(task), first[task%before]; !slices.Equal(got, want) {
			t.Errorf("task %d has the schedule %v, want %v", task, got, want)
		}
	}
}
