package plantopic_test

import (
	"context"
	"errors"
	"os"
	"testing"
	"time"

	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/stream/internal/engine/checkpoint"
	"github.com/leatlog/leat/stream/internal/lifecycle/plantopic"
)

func TestSeriesFindsCommitsThatMoveNoOffset(t *testing.T) {
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	c, err := client.New(client.Config{Bootstrap: []string{brokertest.Start(t, brokertest.InMemoryDisk()).Addr()}})
	check(err)
	defer c.Close()
	check(c.CreateTopics(t.Context(), client.NewTopic{Name: "t", Partitions: 2, Replication: 1}))
	task := []client.Partition{{Topic: "t"}, {Topic: "t", Partition: 1}}
	commit := func(number int64) {
		saved := checkpoint.Initial()
		saved.Task.Commits = number
		offset, err := plantopic.EncodeOffset(checkpoint.Commit{Checkpoint: saved})
		check(err)
		check(c.CommitOffsets(t.Context(), "app", map[client.Partition]client.Offset{task[0]: offset, task[1]: offset}))
	}
	now := time.Now()
	var fellBack error
	series := plantopic.NewSeries(c, "app", func() time.Time { return now }, func(err error) { fellBack = err })
	defer series.Close()
	commits := plantopic.Commits{Tasks: [][]client.Partition{task}, Announced: map[client.Partition]int64{}}
	expect := func(when string, number int64) {
		t.Helper()
		s, err := series.Read(t.Context(), plantopic.Query{Ends: []string{"t"}}, commits)
		check(err)
		for i := range task {
			if got := s.Topics["t"][i].Checkpoint.Task.Commits; got != number {
				t.Errorf("%s, partition %d shows commit %d, want %d", when, i, got, number)
			}
		}
	}

	commit(1)
	expect("at first", 1)
	commits.Announced[task[0]] = 2
	expect("before an announced commit is visible", 1)
	commit(2)
	expect("once it is visible", 2)
	commit(3)
	s, err := series.Read(t.Context(), plantopic.Query{Ends: []string{"t"}}, commits)
	check(err)
	timedOut := errors.Is(fellBack, context.DeadlineExceeded) || errors.Is(fellBack, os.ErrDeadlineExceeded)
	if s.Topics["t"][0].Checkpoint.Task.Commits != 2 && !timedOut {
		t.Errorf("the series has reread an idle task's offsets without an announcement; its last failure was %v", fellBack)
	}
	now = now.Add(10 * time.Second)
	expect("ten seconds after a lost announcement", 3)
}
