package streamtest_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/leatlog/leat/stream/streamtest"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

var (
	jobInput = topology.NewTopic("sales", serde.String, serde.String)
	jobOther = topology.NewTopic("returns", serde.String, serde.String)
	// jobsStart is no multiple of any interval.
	jobsStart = time.Date(2026, 3, 2, 9, 17, 0, 0, time.UTC)
)

// jobs notes the runs of punctuations on the wall clock, in hours since jobsStart. The punctuations change nothing in their task.
type jobs map[string][]int

func (j jobs) add(in *topology.Stream[string, string], name string, hours int) {
	note := func(_ *topology.ProcessorContext, at time.Time) error {
		j[name] = append(j[name], int(at.Sub(jobsStart).Hours()))
		return nil
	}
	in.Process(topology.Processor[string, string]{
		Punctuations: []topology.Punctuation{topology.Every(time.Duration(hours)*time.Hour, note, topology.WallClock(0))},
		Process:      func(*topology.ProcessorContext, *topology.Record[string, string]) error { return nil },
	})
}

// program returns a topology with the job "daily", which reads the result of before.
func (j jobs) program(before func(*topology.Topology) *topology.Stream[string, string]) *topology.Topology {
	top := topology.New()
	j.add(before(top), "daily", 24)
	return top
}

func onlySales(top *topology.Topology) *topology.Stream[string, string] { return top.From(jobInput) }

func (j jobs) expect(t *testing.T, name string, want ...int) {
	t.Helper()
	if !slices.Equal(j[name], want) {
		t.Errorf("the job %s ran after %v hours, want %v", name, j[name], want)
	}
}

func advanceHourly(d *streamtest.Driver, hours int) {
	for range hours {
		d.Advance(time.Hour)
	}
}

func TestEveryKeepsItsScheduleAcrossRestarts(t *testing.T) {
	for _, period := range []int{1, 7, 20, 24, 25} {
		t.Run(fmt.Sprint("every ", period, " hours"), func(t *testing.T) {
			j := jobs{}
			d := streamtest.New(t, j.program(onlySales), streamtest.StartAt(jobsStart), streamtest.Partitions(2))
			for hour := 1; hour <= 100; hour++ {
				d.Advance(time.Hour)
				if hour%period == 0 {
					d.Crash()
				}
			}
			j.expect(t, "daily", 24, 24, 48, 48, 72, 72, 96, 96)
		})
	}
}

func TestEveryRunsOnceAfterDowntime(t *testing.T) {
	j := jobs{}
	d := streamtest.New(t, j.program(onlySales), streamtest.StartAt(jobsStart), streamtest.ManualCommit())
	d.Commit()
	for _, hour := range []time.Duration{25, 49, 73} {
		d.Input(jobInput).Send("a", "", jobsStart.Add(hour*time.Hour))
	}
	d.Advance(80 * time.Hour)
	d.Crash() // the task starts again with the whole backlog
	clear(j)
	d.Commit()
	advanceHourly(d, 20)
	j.expect(t, "daily", 73, 96)
}

func TestEveryKeepsItsScheduleAcrossDeploys(t *testing.T) {
	j := jobs{}
	withJobsInFront := func(top *topology.Topology) *topology.Stream[string, string] {
		in := top.From(jobInput).Filter(func(string) bool { return true })
		j.add(in, "also daily", 24)
		j.add(in, "often", 10)
		return in
	}
	merged := func(top *topology.Topology) *topology.Stream[string, string] {
		return top.From(jobInput).Merge(top.From(jobOther))
	}
	onlyReturns := func(top *topology.Topology) *topology.Stream[string, string] { return top.From(jobOther) }
	d := streamtest.New(t, j.program(merged), streamtest.StartAt(jobsStart))
	advanceHourly(d, 30)
	mustDeploy(t, d, j.program(onlyReturns)) // this input has never had a record
	advanceHourly(d, 10)
	mustDeploy(t, d, j.program(merged))
	advanceHourly(d, 10)
	mustDeploy(t, d, j.program(withJobsInFront))
	advanceHourly(d, 25)
	mustDeploy(t, d, j.program(onlySales))
	advanceHourly(d, 25)
	j.expect(t, "daily", 24, 48, 72, 96)
	j.expect(t, "also daily", 72)
	j.expect(t, "often", 60, 70)
}

func TestEveryRecoversFromAClockThatWasAhead(t *testing.T) {
	j := jobs{}
	d := streamtest.New(t, j.program(onlySales), streamtest.StartAt(jobsStart))
	d.Advance(2400 * time.Hour)
	d.Advance(-2400 * time.Hour)
	d.Crash()
	advanceHourly(d, 30)
	j.expect(t, "daily", 2400, 24)
}
